import pytest

from tests.aws.clouds import running


@pytest.fixture(scope="module")
def cloud(tmp_path_factory):
    with running(tmp_path_factory.mktemp("aws")) as made:
        made.add_external_network()
        yield made


@pytest.fixture
def account(cloud):
    return cloud.account()
