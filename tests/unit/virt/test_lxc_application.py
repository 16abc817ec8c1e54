"""The configuration of an application container."""

from types import SimpleNamespace

import pytest

from nova0.host.virt.lxc import application
from nova0.objects.image import ImageRef
from nova0.objects.instance_profile import MetadataOptions
from nova0.objects.oci import CONFIG_PROPERTY
from tests.unit.host.lab import an_instance


@pytest.mark.parametrize("has_profile", [True, False])
def test_a_profile_sets_the_aws_variables_that_the_user_has_not_set(tmp_path, has_profile):
    image = ImageRef(
        id="app", name="app", size=1, sha512="0" * 128, disk_format="raw", properties={CONFIG_PROPERTY: "{}"}
    )
    instance = an_instance(image=image, metadata_options=MetadataOptions(has_profile=has_profile, region="eu-west-1"))
    process = SimpleNamespace(user="", directory="/", stop_signal="TERM", env={"AWS_REGION": "own"})
    text = application.configure(instance, process, SimpleNamespace(), tmp_path)
    assert ('"AWS_ENDPOINT_URL=http://169.254.169.254"' in text) == has_profile
    assert '"AWS_REGION=own"' in text and "AWS_REGION=eu" not in text
