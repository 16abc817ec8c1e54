"""Installs the AWS clients of the long tests, in the directory that scripts/conformance also uses."""

import runpy
from pathlib import Path

from tests.tiers import REPO

JOURNEYS = Path(__file__).parent / "journeys"
_INSTALLS = runpy.run_path(str(REPO / "scripts/conformance.d/installs.py"))
from_pypi, from_debian, from_conda_forge = (_INSTALLS[f"from_{name}"] for name in ("pypi", "debian", "conda_forge"))
