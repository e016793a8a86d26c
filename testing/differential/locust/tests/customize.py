"""The ways in which real locustfiles change where and how they connect."""

import http.client
import os
import socket

import gevent
import locust.clients
import requests
import urllib3
from gevent.resolver.thread import Resolver
from locust.clients import LocustHttpAdapter
from probe import note, user
from urllib3 import PoolManager, ProxyManager

PROXY = os.environ["PROXY"]
# The main server and its substitute have the same port.
MAIN = "127.0.0.1", int(os.environ["MAIN_PORT"])
SUBSTITUTE = "127.0.0.3"
SOURCE = "127.0.0.9", 0
# Only a session with `trust_env` reads these.
os.environ.update(http_proxy=PROXY, https_proxy="", all_proxy="", no_proxy="")


def always():
    return True


def this_user():
    """Closes its connections, because Locust would keep using them after a patch, and Hyperscale would not."""
    owner = user()
    owner.client.close()
    return lambda: user() is owner


def moved(address, applies):
    return (SUBSTITUTE, address[1]) if address == MAIN and applies() else address


def wrap(owner, name, wrapper):
    real = getattr(owner, name)
    setattr(owner, name, lambda *more, **named: wrapper(real, *more, **named))


def patch_resolver(applies):
    wrap(socket, "getaddrinfo", lambda real, *more, **named: real(*moved(more[:2], applies), *more[2:], **named))


def patch_create_connection(applies):
    def connect(real, address, *more, **named):
        return real(moved(address, applies), *more, **named)

    wrap(urllib3.util.connection, "create_connection", connect)


def patch_socket_connect(applies):
    wrap(socket.socket, "connect", lambda real, self, address: real(self, moved(address, applies)))


def patch_new_conn(applies):
    def connect(real, self):
        if applies():
            self.source_address = SOURCE
        return real(self)

    wrap(urllib3.connection.HTTPConnection, "_new_conn", connect)


def patch_pool_lookup(applies):
    def look_up(real, self, host, port=None, *more, **named):
        return real(self, *moved((host, port), applies), *more, **named)

    wrap(PoolManager, "connection_from_host", look_up)


def patch_prepare_url(applies):
    def prepare(real, self, url, params):
        return real(self, url.replace("//{}:{}".format(*MAIN), "//{}:{}".format(*moved(MAIN, applies))), params)

    wrap(requests.PreparedRequest, "prepare_url", prepare)


def patch_get_adapter(applies):
    def choose(real, self, url):
        return LocustHttpAdapter(ProxyManager(PROXY)) if applies() else real(self, url)

    wrap(requests.Session, "get_adapter", choose)


def patch_putrequest(applies):
    def begin(real, self, *more, **named):
        real(self, *more, **named)
        if applies():
            self.putheader("X-Route", "staging")

    wrap(http.client.HTTPConnection, "putrequest", begin)


def replace_pool_class():
    class BoundPool(urllib3.HTTPConnectionPool):
        def __init__(self, *more, **named):
            super().__init__(*more, **{**named, "source_address": SOURCE})

    urllib3.poolmanager.pool_classes_by_scheme["http"] = BoundPool


def replace_gevent_resolver():
    class PinnedResolver(Resolver):
        def getaddrinfo(self, host, port, *more, **named):
            return super().getaddrinfo(*moved((host, port), always), *more, **named)

    gevent.get_hub().resolver = PinnedResolver()


def bind_pool(adapter, *_, **__):
    adapter.poolmanager = PoolManager(source_address=SOURCE)


class BoundAdapter(LocustHttpAdapter):
    init_poolmanager = bind_pool


def note_connection(response, **_):
    note("connection", type(response.raw._fp).__name__)


class ConnectionAuth(requests.auth.AuthBase):
    def __call__(self, request):
        request.register_hook("response", note_connection)
        return request


def use_session(pool_manager):
    owner = user()
    events = owner.environment.events
    owner.client = locust.clients.HttpSession(owner.host, events.request, owner, pool_manager=pool_manager)
    owner.client.trust_env = False
    owner.client.headers.update(owner.own)
