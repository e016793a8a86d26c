"""Code with which generated locustfiles customize their connections. It uses `tests/customize.py`."""

# These run when the file is imported, and apply to all users.
AT_IMPORT = [
    "patch_resolver(always)",
    "patch_create_connection(always)",
    "patch_socket_connect(always)",
    "patch_new_conn(always)",
    "patch_pool_lookup(always)",
    "patch_prepare_url(always)",
    "patch_get_adapter(always)",
    "patch_putrequest(always)",
    "replace_pool_class()",
    "replace_gevent_resolver()",
    "HttpUser.pool_manager = PoolManager(source_address=SOURCE)",
    "HttpUser.pool_manager = ProxyManager(PROXY)",
    "locust.clients.LocustHttpAdapter.init_poolmanager = bind_pool",
]
# Users run in any order, so a patch at run time applies only to the user that has made it.
RUN_TIME_PATCHES = [line.replace("always", "this_user()") for line in AT_IMPORT if "always" in line]
# These run in `on_start` or in a task of an `HttpUser`.
AT_RUN_TIME = [
    *RUN_TIME_PATCHES,
    "self.client.mount('http://', LocustHttpAdapter(PoolManager(source_address=SOURCE)))",
    "self.client.mount('http://', LocustHttpAdapter(ProxyManager(PROXY)))",
    "self.client.mount('http://', BoundAdapter(None))",
    "self.client.mount(self.client.base_url + '/a', LocustHttpAdapter(ProxyManager(PROXY)))",
    "self.client.adapters['http://'].poolmanager = ProxyManager(PROXY)",
    "self.client.adapters['http://'].poolmanager.connection_pool_kw['source_address'] = SOURCE",
    "self.client.adapters['http://'].add_headers = lambda request, **_: request.headers.update({'X-Added': '1'})",
    "self.client.get_adapter = lambda url: BoundAdapter(None)",
    "self.client.proxies = {'http': PROXY}",
    "self.client.trust_env = True",
    "self.client.hooks['response'] = [note_connection]",
    "self.client.auth = ConnectionAuth()",
    "use_session(ProxyManager(PROXY))",
]
