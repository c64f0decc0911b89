"""Runs the commands of ../grpcdriver_test.go with Apache's Python client, each in its own thread."""

import asyncio
import itertools
import json
import logging.handlers
import os
import queue
import sys
import threading
import traceback

import rocketmq
from rocketmq.grpc_protocol import FilterType
from rocketmq.v5.client.connection import RpcClient
from rocketmq.v5.util import Misc

# Otherwise the client finds its address by connecting a UDP socket to a public one.
assert hasattr(Misc, "_Misc__LOCAL_IP")
Misc._Misc__LOCAL_IP = "127.0.0.1"

# The client opens its telemetry stream in a callback of the route request. If the response arrives before the callback
# is added, it runs in the caller's thread, and fails unless that has the client's event loop, as the client's own threads do.
client_loop = RpcClient().get_channel_io_loop()

clients, transactions, received, callbacks = {}, {}, {}, {}
callback_ids = itertools.count(1)
output_lock = threading.Lock()

# The client only logs the status of a rejected route request, so a failed command reports the errors logged while it ran.
logged = logging.handlers.BufferingHandler(sys.maxsize)
logged.setLevel(logging.ERROR)
logging.getLogger("rocketmq-python-client").addHandler(logged)


def emit(**line):
    with output_lock:
        print(json.dumps(line), flush=True)


def describe(m):
    return {
        "id": m.message_id, "topic": m.topic, "body": m.body.decode(), "tag": m.tag, "keys": sorted(m.keys),
        "properties": m.properties, "messageGroup": m.message_group, "deliverAt": m.delivery_timestamp,
        "priority": m.priority, "attempt": m.delivery_attempt, "corrupted": m.corrupted,
    }


class Callback(rocketmq.MessageListener, rocketmq.TransactionChecker):
    """Passes a client's deliveries and transaction checks to the test, and waits for its result."""

    def __init__(self, client):
        self.client = client

    def ask(self, m):
        callback = next(callback_ids)
        result = callbacks[callback] = queue.SimpleQueue()
        emit(callback=callback, client=self.client, messages=[describe(m)])
        return result.get()

    def consume(self, m):
        return rocketmq.ConsumeResult[self.ask(m)]

    def check(self, m):
        return rocketmq.TransactionResolution.Value(self.ask(m))


def start(c):
    credentials = rocketmq.Credentials(c["user"], c["password"])
    config = rocketmq.ClientConfiguration(c["endpoint"], credentials, request_timeout=c["timeout"])
    topics = c["topic"].split(",")
    subscription = dict.fromkeys(topics, rocketmq.FilterExpression(c["filter"], FilterType.SQL if c["sql"] else FilterType.TAG))
    if c["op"] == "producer":
        client = rocketmq.Producer(config, topics, Callback(c["client"]))
    elif c["op"] == "simple":
        client = rocketmq.SimpleConsumer(config, c["group"], subscription, c["seconds"])
    else:
        client = rocketmq.PushConsumer(config, c["group"], Callback(c["client"]), subscription)
    client.startup()
    clients[c["client"]] = client


def build(fields):
    m = rocketmq.Message()
    m.topic, m.body = fields["topic"], fields["body"].encode()
    for name, attribute in ("tag", "tag"), ("messageGroup", "message_group"), ("priority", "priority"):
        if name in fields:
            setattr(m, attribute, fields[name])
    if "deliverAt" in fields:
        m.delivery_timestamp = fields["deliverAt"] // 1000
    for key in fields.get("keys", []):
        m.keys = key  # adds it
    for name, value in fields.get("properties", {}).items():
        m.add_property(name, value)
    return m


def execute(c):
    client, handle = clients.get(c["client"]), (c["client"], c["handle"])
    match c["op"]:
        case "producer" | "simple" | "push":
            start(c)
        case "send":
            receipt = client.send(build(c["message"]))
            return {"messageId": receipt.message_id, "handle": receipt.recall_handle}
        case "prepare":
            transaction = client.begin_transaction()
            receipt = client.send(build(c["message"]), transaction)
            transactions[receipt.message_id] = transaction
            return {"messageId": receipt.message_id}
        case "commit":
            transactions[c["handle"]].commit()
        case "rollback":
            transactions[c["handle"]].rollback()
        case "recall":
            return {"messageId": client.recall_message(c["topic"], c["handle"])}
        case "receive":
            messages = client.receive(c["max"], c["seconds"]) or []
            received.update({(c["client"], m.message_id): m for m in messages})
            return {"messages": [describe(m) for m in messages]}
        case "ack":
            client.ack(received[handle])
        case "invisible":
            client.change_invisible_duration(received[handle], c["seconds"])
        case "close":
            client.shutdown()
        case "return":
            callbacks.pop(c["callback"]).put(c["result"])
        case op:
            raise ValueError(f"unknown command {op}")
    return {}


def respond(c):
    asyncio.set_event_loop(client_loop)
    first = len(logged.buffer)
    try:
        emit(id=c["id"], **execute(c))
    except Exception:
        emit(id=c["id"], error=traceback.format_exc(limit=-3) + "\n".join(r.getMessage() for r in logged.buffer[first:]))


for command in sys.stdin:
    threading.Thread(target=respond, args=(json.loads(command),)).start()
os._exit(0)
