"""Runs the same scripts with k6 and with Hyperscale."""

import argparse
from pathlib import Path

from ..options import add_at_once, add_cases, add_hyperscale, add_program
from . import crowds, folder, generated, members, modules, rest_api
from .protocols import comparison, websocket_cases
from .tools import Tool, Tools


def copy_of_imports(text: str) -> tuple[str, Path]:
    prefix, _, path = text.rpartition("=")
    if not Path(path).is_dir():
        raise argparse.ArgumentTypeError(f"{path} is not a folder")
    return prefix or "jslib.k6.io", Path(path).resolve()


def add_arguments(parser: argparse.ArgumentParser) -> None:
    tools = argparse.ArgumentParser(add_help=False)
    add_hyperscale(tools)
    add_program(tools, "--k6", "k6")
    commands = parser.add_subparsers(dest="command", required=True)

    command = commands.add_parser("generated", parents=[tools], help="Compare generated scripts")
    add_cases(command, "0..200")
    command.add_argument("--only", default="", metavar="REGEX", help="Skip cases whose code does not match")
    command.add_argument("--shrink", type=int, default=10, metavar="N", help="Number of differences to shrink")
    command.add_argument("--samples", action="store_true", help="Also compare the samples of `--out json`")

    command = commands.add_parser("crowds", parents=[tools], help="Compare generated tests with several VUs")
    add_cases(command, "0..100")
    add_at_once(command, 6)
    command.add_argument("--show", action="store_true", help="Print each case")

    for name, protocol in (("grpc", "gRPC"), ("websocket", "WebSocket")):
        command = commands.add_parser(name, parents=[tools], help=f"Compare generated {protocol} scripts")
        add_cases(command, "0..100")
        add_at_once(command, 3)

    commands.add_parser("members", parents=[tools], help="Compare the members of modules and objects")

    command = commands.add_parser("api", parents=[tools], help="Compare the responses of the REST API")
    command.add_argument("--only", nargs="+", default=[], choices=rest_api.CASES, help="Default: all cases")
    add_at_once(command, 4)

    command = commands.add_parser("modules", parents=[tools], help="Compare generated graphs of modules")
    add_cases(command, "0..100")
    add_at_once(command, 4)

    command = commands.add_parser("folder", parents=[tools], help="Compare the scripts of a folder, without a network")
    command.add_argument("folder", type=Path, metavar="DIR")
    command.add_argument("--entries", type=Path, metavar="FILE", help="Scripts to run, one per line, relative to DIR")
    command.add_argument(
        "--imports",
        type=copy_of_imports,
        action="append",
        default=[],
        metavar="[HOST/PATH=]FOLDER",
        help="Local copy of imports, by default of jslib.k6.io; repeatable",
    )
    command.add_argument("-e", "--env", action="append", default=[], metavar="NAME=VALUE", help="Variable for scripts")
    command.add_argument("--only", default="", metavar="REGEX", help="Skip scripts whose path does not match")
    command.add_argument("--vus", type=int, default=1, metavar="N", help="Number of VUs of each scenario")
    command.add_argument("--own-load", action="store_true", help="Keep the executors of the scripts, shortened")
    command.add_argument("--show", type=int, default=1, metavar="N", help="Number of differences to show per script")


def run(options: argparse.Namespace) -> bool:
    tools = Tools(Tool.at(options.k6), Tool.at(options.hyperscale))
    if options.command == "generated":
        return generated.run(tools, options.cases, options.shrink, options.only, with_samples=options.samples)
    if options.command == "crowds":
        return crowds.run(tools, options.cases, options.at_once, shows_cases=options.show)
    if options.command == "websocket":
        return comparison.run("websocket", websocket_cases.setup, tools, options.cases, options.at_once)
    if options.command == "grpc":
        from .protocols import grpc_cases  # Only this command needs grpcio.

        return comparison.run("grpc", grpc_cases.setup, tools, options.cases, options.at_once)
    if options.command == "members":
        return members.run(tools)
    if options.command == "api":
        return rest_api.run(tools, options.only, options.at_once)
    if options.command == "modules":
        return modules.run(tools, options.cases, options.at_once)

    plan = folder.Plan(
        folder=options.folder.resolve(),
        listing=options.entries,
        imports=dict(options.imports),
        variables=options.env,
        only=options.only,
        most_shown=options.show,
        vus=options.vus,
        keeps_executors=options.own_load,
    )
    return folder.run(tools, plan)
