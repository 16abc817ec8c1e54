"""An API worker forwards its changes to the controller, which notifies the hosts."""

from unittest.mock import Mock, call

from nova0.controller.db.store import Topic
from nova0.processes.api_workers.shared import Settings, services_of_worker
from tests.waiting import wait_until


def test_the_controller_hears_of_each_change_that_hosts_must_apply(cloud):
    channel, store = Mock(), Mock()
    settings = Settings(count=1, store=None, state_dir=cloud.services.state_dir, public_url="", places=[])
    services_of_worker(channel, store, settings)
    callbacks = dict(one.args for one in store.subscribe.call_args_list)
    topics = (Topic.ROUTERS, Topic.NETWORKS, Topic.SERVICES, Topic.NOTIFICATIONS)
    for topic in topics:
        callbacks[topic]("value")
    expected = [call("service", "store", "publish", topic, "value") for topic in topics]
    wait_until(lambda: all(one in channel.cast.call_args_list for one in expected))
