"""A vCenter session that has timed out answers a property query with nothing, which vcsim does not imitate."""

from types import SimpleNamespace

import pytest
from pyVmomi import vim

from nova0.host.virt.vmware.session import Failure, Session

MACHINE = vim.VirtualMachine("vm-1")


@pytest.fixture
def vcenter():
    """Return a stub whose session has expired."""
    state = SimpleNamespace(logins=0, objects=[SimpleNamespace(obj=MACHINE, propSet=[], missingSet=[])])

    def retrieve(*_):
        return SimpleNamespace(objects=state.objects, token=None) if state.logins and state.objects else None

    def current_time():
        if not state.logins:
            raise vim.fault.NotAuthenticated()

    def log_in():
        state.logins += 1
        session._stub.cookie = "session=new; Path=/"

    state.session = session = Session("vc1")
    session.content = SimpleNamespace(propertyCollector=SimpleNamespace(RetrievePropertiesEx=retrieve))
    session._service, session._log_in = SimpleNamespace(CurrentTime=current_time), log_in
    session._stub, session._address, session._tls = SimpleNamespace(cookie="session=old"), ("127.0.0.1", 1), None
    return state


def test_an_empty_answer_renews_an_expired_session(vcenter):
    assert vcenter.session.read(MACHINE, "name") == {"name": None, "ref": MACHINE}
    assert vcenter.logins == 1


def test_an_empty_answer_in_an_active_session_is_an_empty_inventory(vcenter):
    vcenter.logins, vcenter.objects = 1, []
    assert vcenter.session.collect(MACHINE, (), vim.VirtualMachine, "name") == []
    with pytest.raises(Failure, match="no properties of vm-1"):
        vcenter.session.read(MACHINE, "name")
    assert vcenter.logins == 1


def test_a_transfer_gets_the_cookie_of_an_active_session(vcenter):
    assert vcenter.session.https()[1] == {"Cookie": "session=new"}
