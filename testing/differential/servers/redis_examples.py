"""Fixed cases for Redis."""

from ..reports import Json, workflow
from .case import Examples
from .programs import Redis, RedisCluster

examples = Examples()


def redis(server: Redis, *words: str, **more: object) -> Json:
    return {"redis": {"to": server.address, "command": words}, **more}


def pipeline(server: Redis, *commands: str, **more: object) -> Json:
    return {"redis": {"to": server.address, "pipeline": [it.split() for it in commands]}, **more}


def kill_clients(server: Redis) -> Json:
    """A step with a connection of its own, which ends the others as an idle timeout does."""
    return {"redis": {"to": server.address, "database": 15, "command": ["CLIENT", "KILL", "TYPE", "normal"]}}


@examples.on("redis", "cluster")
def a_failed_iteration_leaves_no_multi_open(server: Redis) -> None:
    third = [redis(server, *it.split(), when="vu.iteration == 2") for it in ("MULTI", "HSET k onlyfield", "EXEC")]
    steps = [redis(server, "RPUSH", "hits", "1", name="hit"), *third]
    report = server.runner.run({"workflows": {"w": workflow(steps, 1, 20, on_error="end-iteration")}})
    assert report["hit"].ok == len(server.items("hits")) == 20, report.output


@examples.on("redis", "cluster")
def an_exec_that_watch_has_aborted_fails_and_its_group_can_be_retried(server: Redis) -> None:
    for key, is_retried in (("stock", False), ("shelf", True)):
        steps = [redis(server, *it.split()) for it in (f"WATCH {key}", "MULTI", f"RPUSH {key} 1")]
        steps += [{"pause": "5ms"}, redis(server, "EXEC", name="exec")]
        group = {"group": {"name": "g", "steps": steps}, "retry": {"times": 40, "on": ["WATCH"], "backoff": "1ms"}}
        report = server.runner.run({"workflows": {"w": workflow([group] if is_retried else steps, 4, 5)}})
        stored = len(server.items(key))
        assert report["exec"].ok == stored and (stored == 20) == is_retried, report.output


@examples.on("redis")
def a_new_connection_has_the_database_of_the_last_and_none_of_its_transaction(server: Redis) -> None:
    end = [(kill_clients(server), "ok"), ({"pause": "1s"}, None)]
    rows = [(redis(server, "SELECT", "3"), "ok"), *end, (redis(server, "RPUSH", "visits", "1"), "ok")]
    rows += [(redis(server, "MULTI"), "ok"), (redis(server, "RPUSH", "visits", "2"), "ok"), *end]
    rows += [(redis(server, "RPUSH", "visits", "3"), "rejected"), (redis(server, "EXEC"), "rejected")]
    server.runner.run_steps([*rows, (redis(server, "RPUSH", "visits", "4"), "ok")])
    assert (server.items("visits"), server.items("visits", 3)) == ([], ["1", "4"])


@examples.on("redis")
def a_list_that_looks_like_a_message_is_a_reply_in_resp3(server: Redis) -> None:
    rows = [redis(server, *it.split()) for it in ("HELLO 3", "SUBSCRIBE news", "RPUSH words message news hi")]
    rows += [redis(server, "PUBLISH", "news", "a", check='body == "1"')]
    rows += [redis(server, "LRANGE", "words", "0", "-1", check='json("$[0]") == "message"', timeout="10s")]
    server.runner.run_steps([(it, "ok") for it in rows])


@examples.on("redis", "cluster")
def a_pipeline_has_its_replies_in_order_whichever_node_has_a_key(server: Redis) -> None:
    sets, gets = (
        [f"{word} key{at} {at}"[: None if word == "SET" else -2] for at in range(9)] for word in ("SET", "GET")
    )
    rows = [
        (pipeline(server, *sets), "ok"),
        (pipeline(server, *gets, check=[f'json("$[{at}]") == "{at}"' for at in range(9)]), "ok"),
        (pipeline(server, "GET key1", "LPOP key2"), "rejected"),
        (pipeline(server, "MULTI", "INCR key3", "EXEC", "GET key3", check='json("$[3]") == "4"'), "ok"),
    ]
    assert server.runner.run_steps(rows).count("redis_commands") == 24


@examples.on("cluster")
def each_node_gets_its_keys_without_redirections(server: RedisCluster) -> None:
    def redirections() -> int:
        return sum(
            server.client(it).info("errorstats").get("errorstat_MOVED", {"count": 0})["count"] for it in server.ports
        )

    before = redirections()
    report = server.runner.run(
        {"workflows": {"w": workflow([redis(server, "SET", "many${vu.iteration}", "1")], 1, 60)}}
    )
    stored = [len(server.client(port).keys("many*")) for port in server.ports]
    assert report.ok == sum(stored) == 60 and min(stored) > 0 and redirections() == before, report.output


@examples.on("redis", "cluster")
def a_script_that_returns_an_error_may_have_written(server: Redis) -> None:
    script = "redis.call('RPUSH', KEYS[1], 1) return redis.error_reply('sold out')"
    rows = [(redis(server, *it, "1", "sales"), "rejected") for it in (["EVAL", script], ["EVALSHA", "0" * 40])]
    assert server.runner.run_steps(rows).count("calls_unknown") == len(server.items("sales")) == 1


@examples.on("cluster")
def wait_goes_to_the_node_of_the_last_write(server: RedisCluster) -> None:
    key = next(it for it in "abcdefghijklmn" if server.owner(it)[1] != server.port)
    server.runner.run_steps([(redis(server, *it), "ok") for it in (["SET", key, "1"], ["WAIT", "0", "1"])])
    assert [it for it in server.ports if "cmdstat_wait" in server.client(it).info("commandstats")] == [
        server.owner(key)[1]
    ]
