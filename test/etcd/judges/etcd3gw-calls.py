"""Usage: etcd3gw-calls.py PORT STEP...

Runs functions of this file with etcd3gw, and prints their results as JSON.
"""

import json
import queue
import sys

from etcd3gw.client import Etcd3Client
from etcd3gw.utils import _encode, _increment_last_byte
from etcd3gw.watch import Watcher

EVENT_TIMEOUT_S = 60

# The default path of this version, /v3alpha/, is gone from etcd too.
etcd = Etcd3Client(host="127.0.0.1", port=int(sys.argv[1]), api_path="/v3/")


def keys():
    etcd.put("keys/a", "1")
    return {
        "create": [etcd.create("keys/a", "2"), etcd.create("keys/b", "2")],
        "replace": [etcd.replace("keys/a", "0", "3"), etcd.replace("keys/a", "1", "3")],
        "list": [[item["key"], value] for value, item in etcd.get_prefix("keys/")],
        "delete": [etcd.delete("keys/a"), etcd.delete("keys/a"), etcd.get("keys/a")],
    }


def lease():
    granted = etcd.lease(ttl=600)
    etcd.put("leased", "1", lease=granted)
    return {"refresh": granted.refresh(), "keys": granted.keys(), "revoke": [granted.revoke(), etcd.get("leased")]}


def lock():
    first, second = etcd.lock("door", ttl=600), etcd.lock("door", ttl=600)
    return [first.acquire(), second.acquire(), first.release(), second.acquire()]


def watch():
    """Resumes a watch over 50 earlier puts, while 50 more follow. Returns the keys of its events."""
    for i in range(50):
        etcd.put(f"hosts/{i}", "up")
    first_revision = etcd.get("hosts/0", metadata=True)[0][1]["mod_revision"]
    events = queue.Queue()
    range_end = _increment_last_byte("hosts/")
    watcher = Watcher(etcd, "hosts/", events.put, range_end=range_end, start_revision=first_revision)
    try:
        for i in range(50, 100):
            etcd.put(f"hosts/{i}", "up")
        return [events.get(timeout=EVENT_TIMEOUT_S)["kv"]["key"] for _ in range(100)]
    finally:
        watcher.stop()


def large_event():
    """Watches one revision of 600 KB. Returns the sizes of its values."""
    events = queue.Queue()
    watcher = Watcher(etcd, "large/", events.put, range_end=_increment_last_byte("large/"))
    try:
        puts = [{"request_put": {"key": _encode(f"large/{i}"), "value": _encode("v" * 100_000)}} for i in range(6)]
        etcd.transaction({"success": puts})
        return [len(events.get(timeout=EVENT_TIMEOUT_S)["kv"]["value"]) for _ in puts]
    finally:
        watcher.stop()


print(json.dumps({step: globals()[step]() for step in sys.argv[2:]}, default=bytes.decode))
