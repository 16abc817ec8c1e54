"""Runs the client side of backups and restores against a World, and rolls its store back."""

from dataclasses import dataclass
from functools import partial

import msgspec
from nova0.agents.capture import CaptureAgent
from nova0.agents.recovery import RecoveryAgent
from nova0.agents.share_files import ShareFilesAgent

from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Topic
from nova0.controller.db.transfer import copying
from nova0.controller.recovery.catalog import StoreCatalog
from nova0.mesh.codec import codecs_of
from nova0.objects.recovery import Difference
from nova0.processes.backups.client import Client
from nova0.rpcapi.compute import ComputeAPI
from nova0.rpcapi.volume import VolumeAPI
from tests.operations.world import HOSTS, World
from tests.waiting import wait_until


@dataclass
class Node:
    """Replaces the local socket. Arguments and results still go through their codecs."""

    world: World

    def ask(self, name, _timeout_s, **arguments):
        self.world.crashes.join()
        context, (topic, method) = self.world.conductor.controller.context, name.split(".")
        stubs = partial(context.bus.stub, ComputeAPI), partial(context.bus.stub, VolumeAPI)
        agents = RecoveryAgent(context), ShareFilesAgent(context), CaptureAgent(StoreCatalog(context), *stubs)
        agent = next(one for one in agents if one.topic == topic)
        typed = codecs_of(type(agent))[method].unpack_arguments(msgspec.msgpack.encode(arguments))
        return msgspec.msgpack.decode(msgspec.msgpack.encode(getattr(agent, method)(**typed)))


def client(world):
    return Client(Node(world))


def set_doubt(world, doubt):
    for host in HOSTS:
        world.machines[host].guests.store_mismatch = world.machines[host].bus.store_mismatch = lambda: doubt


def snapshot(world):
    """Return a function that restores the store as it is now. The hosts then know that it is outdated."""
    tables = [table.name for table in copying._tables() if table.name != "fact"]
    kept = {table: world.sql(f'SELECT * FROM "{table}"') for table in tables}

    def put_back():
        for table in tables:
            DATABASE.execute_sql(f'DELETE FROM "{table}"')
        for table, rows in kept.items():
            for row in rows:
                DATABASE.execute_sql(f'INSERT INTO "{table}" VALUES ({", ".join("?" * len(row))})', row)

    def restore():
        world.wait_idle()
        wait_until(lambda: not world.sql("SELECT 1 FROM debt"))
        set_doubt(world, "the store is older")
        world.store.write(put_back)
        world.history.clear()
        for topic in (Topic.HOSTS, Topic.WORK):
            world.store.publish(topic)
        world.wait_idle()

    return restore


def differences(world, apply=False, **options):
    return {one.id: one for one in client(world).ask("recovery.compare", list[Difference], apply=apply, **options)}


def accept(world, **options):
    found = differences(world, apply=True, **options)
    set_doubt(world, "")
    return found
