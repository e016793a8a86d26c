"""The package indexes that this machine is set up for, and their credentials.

uv ignores pip's settings, and workers have neither. This module reads both, and turns them into
the environment of an installer. A URL with a password is never put into a command line or a plan.
"""

from __future__ import annotations

import configparser
import netrc
import os
import re
import sys
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import quote, urlsplit

from .errors import Refusal

UV_VARIABLES = ("UV_DEFAULT_INDEX", "UV_INDEX", "UV_INDEX_URL", "UV_EXTRA_INDEX_URL")
UV_INDEX_SETTING = re.compile(r"(?m)^\s*(\[\[(tool\.uv\.)?index\]\]|(extra-)?index(-url)?\s*=)")
# The installer replaces `${NAME}` with a variable of its own machine, so that is no credential.
URL_WITH_CREDENTIALS = re.compile(r"(https?://)(?![^/\s]*\$\{)[^/\s]+@(\S+)")
INDEX_OPTION = re.compile(r"(?m)^--(extra-)?index-url[ =](\S+)\n")


@dataclass
class Indexes:
    """Where an installer looks for packages. Without `default`, it uses PyPI."""

    default: str | None = None
    extra: list[str] = field(default_factory=list)
    insecure_hosts: list[str] = field(default_factory=list)

    def variables(self) -> dict[str, str]:
        """The same settings for uv and for pip."""
        settings = [
            ("UV_INDEX_URL", "PIP_INDEX_URL", self.default),
            ("UV_EXTRA_INDEX_URL", "PIP_EXTRA_INDEX_URL", " ".join(self.extra)),
            ("UV_INSECURE_HOST", "PIP_TRUSTED_HOST", " ".join(self.insecure_hosts)),
        ]
        return {name: value for uv, pip, value in settings if value for name in (uv, pip)}


def own_environment() -> dict[str, str]:
    """The environment of an installer that uses this machine's indexes. Those of uv take precedence."""
    if has_uv_indexes():
        return dict(os.environ)

    settings = pip_settings()
    variables = pip_indexes(settings).variables()
    if (variables.keys() - {"UV_INSECURE_HOST", "PIP_TRUSTED_HOST"}) and os.path.isfile(settings.get("cert", "")):
        variables["SSL_CERT_FILE"] = settings["cert"]
    return {**variables, **os.environ}


def environment_with(indexes: Indexes) -> dict[str, str]:
    """The environment of an installer that uses the indexes of another machine."""
    kept = {name: value for name, value in own_environment().items() if name not in UV_VARIABLES}
    return {**kept, **indexes.variables()}


def pip_indexes(settings: dict[str, str]) -> Indexes:
    return Indexes(
        default=settings.get("index-url") or None,
        extra=settings.get("extra-index-url", "").split(),
        insecure_hosts=settings.get("trusted-host", "").split(),
    )


def pip_settings() -> dict[str, str]:
    """The options that `pip install` would use, as https://pip.pypa.io/en/stable/topics/configuration/ orders them."""
    parser = configparser.RawConfigParser(strict=False)
    for path in filter(Path.is_file, pip_files()):
        try:
            parser.read(path, encoding="utf-8-sig")
        except (configparser.Error, UnicodeDecodeError):
            # The parser's message would quote the line, which may have a password.
            raise Refusal(f"cannot read pip's settings in {path}; check it with `pip config list`") from None

    sections = filter(parser.has_section, ["global", "install"])
    options = [option for section in sections for option in parser.items(section)]
    options += [(name[len("PIP_") :], value) for name, value in os.environ.items() if name.startswith("PIP_")]
    return {name.lower().replace("_", "-"): value for name, value in options if value}


def pip_files() -> list[Path]:
    """Later files override earlier ones."""
    chosen = os.environ.get("PIP_CONFIG_FILE")
    if chosen == os.devnull:
        return []

    home = Path(os.path.expanduser("~"))
    system = [folder / "pip/pip.conf" for folder in system_folders()]
    system += [Path("/etc/pip.conf"), Path("/Library/Application Support/pip/pip.conf")]
    user = [home / ".pip/pip.conf", user_folder() / "pip/pip.conf", home / "Library/Application Support/pip/pip.conf"]
    site = [Path(sys.prefix, "pip.conf")]
    return [*system, *site, Path(chosen)] if chosen and os.path.exists(chosen) else [*system, *user, *site]


def system_folders() -> list[Path]:
    return [Path(folder) for folder in (os.environ.get("XDG_CONFIG_DIRS") or "/etc/xdg").split(os.pathsep)]


def user_folder() -> Path:
    return Path(os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config"))


def uv_files() -> list[Path]:
    """The files in which uv looks for its settings."""
    if chosen := os.environ.get("UV_CONFIG_FILE"):
        return [Path(chosen)] if os.path.isfile(chosen) else []

    project = [folder / name for folder in [Path.cwd(), *Path.cwd().parents] for name in ("uv.toml", "pyproject.toml")]
    machine = [folder / "uv/uv.toml" for folder in [user_folder(), *system_folders(), Path("/etc")]]
    return [path for path in project + machine if os.access(path, os.R_OK) and path.is_file()]


def has_uv_indexes() -> bool:
    if any(map(os.environ.get, UV_VARIABLES)):
        return True

    for path in uv_files():
        text = path.read_text("utf-8", "replace")
        if (path.name != "pyproject.toml" or "[tool.uv" in text) and UV_INDEX_SETTING.search(text):
            return True
    return False


def take_from_lock(lock: str) -> tuple[str, Indexes]:
    """Separates the output of `uv pip compile --emit-index-url` into the packages and their indexes."""
    indexes = Indexes(insecure_hosts=own_environment().get("UV_INSECURE_HOST", "").split())
    for is_extra, listed in INDEX_OPTION.findall(lock):
        url = with_stored_credentials(os.path.expandvars(listed))
        if is_extra:
            indexes.extra.append(url)
        elif url.rstrip("/") != "https://pypi.org/simple":
            indexes.default = url
    return INDEX_OPTION.sub("", lock).lstrip("\n"), indexes


def with_stored_credentials(url: str) -> str:
    """Adds the credentials that uv would take from its variables or from `.netrc`, which other machines lack."""
    parts = urlsplit(url)
    if parts.username is not None or not parts.hostname:
        return url

    credentials = credentials_of_named_index(url) or credentials_in_netrc(parts.hostname)
    if credentials is None:
        return url
    user, password = (quote(part, safe="") for part in credentials)
    return parts._replace(netloc=f"{user}:{password}@{parts.netloc}").geturl()


def credentials_of_named_index(url: str) -> tuple[str, str] | None:
    for name, named_url in named_indexes():
        prefix = "UV_INDEX_" + re.sub(r"[^A-Z0-9]", "_", name.upper())
        user, password = os.environ.get(f"{prefix}_USERNAME", ""), os.environ.get(f"{prefix}_PASSWORD", "")
        if named_url.rstrip("/") == url.rstrip("/") and (user or password):
            return user, password
    return None


def named_indexes() -> list[tuple[str, str]]:
    """The name and URL of each index in uv's settings. Only the client calls this, and its Locust brings `tomli`."""
    if sys.version_info >= (3, 11):
        import tomllib
    else:
        import tomli as tomllib

    listed = f"{os.environ.get('UV_INDEX', '')} {os.environ.get('UV_DEFAULT_INDEX', '')}"
    named = re.findall(r"(?:^|\s)([\w.-]+)=(\S+)", listed)
    for path in uv_files():
        try:
            settings = tomllib.loads(path.read_text("utf-8", "replace"))
        except tomllib.TOMLDecodeError:
            continue  # uv has succeeded, so it has not needed this file either.
        if path.name == "pyproject.toml":
            settings = settings.get("tool", {}).get("uv", {})
        named += [(index["name"], index.get("url", "")) for index in settings.get("index", []) if "name" in index]
    return named


def credentials_in_netrc(host: str) -> tuple[str, str] | None:
    try:
        # With a path, Python does not insist on private permissions, and neither does uv.
        found = netrc.netrc(os.environ.get("NETRC") or os.path.expanduser("~/.netrc")).hosts.get(host)
    except (OSError, netrc.NetrcParseError):
        return None  # uv has succeeded without it.
    return found and (found[0], found[2] or "")


def hide_credentials(text: str) -> tuple[str, dict[str, str]]:
    """Returns the text without the credentials in its URLs, and the original of each URL."""
    originals = {found[1] + found[2]: found[0] for found in URL_WITH_CREDENTIALS.finditer(text)}
    return URL_WITH_CREDENTIALS.sub(r"\1\2", text), originals


def restore_credentials(text: str, originals: dict[str, str]) -> str:
    return re.sub(r"https?://\S+", lambda found: originals.get(found[0], found[0]), text)
