"""Reports certificates that are about to expire, and a retention clock that differs from the time of day."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from pathlib import Path

from nova0.config import CONF
from nova0.controller import tls
from nova0.controller.db import slow_clock
from nova0.controller.health.issues import Issue
from nova0.controller.services import Services

WARN_BEFORE = timedelta(days=30)
DAY_S = 86_400


def certificates(services: Services) -> list[Issue]:
    """Return an issue for each certificate that ends soon and that nova0 cannot replace."""
    directory, found = services.state_dir / "tls", []
    served = CONF.api.tls_cert_file if "tls_cert_file" in CONF.api else None
    if served and (end := _imminent_end(Path(served), WARN_BEFORE)):
        what = f"the API's certificate {served} is valid only until {end}"
        found.append(
            Issue("controller", what, "replace that file, then run `nova0 down` and `nova0 up`", key="API certificate")
        )
    if end := _imminent_end(directory / tls.FORMER_CA, 3 * WARN_BEFORE):
        what = f"older copies of the cloud's CA certificate are valid only until {end}"
        remedy = f"give clients {directory / 'ca.pem'}, then delete {directory / tls.FORMER_CA}"
        found.append(Issue("controller", what, remedy, key="former CA"))
    return found


def retention(services: Services) -> list[Issue]:
    """Return an issue if the retention clock is more than a day from the time of day."""
    lag_s = services.store.read(slow_clock.lag_s)
    if abs(lag_s) <= DAY_S:
        return []
    days = f"{abs(lag_s) / DAY_S:.1f} days"
    if lag_s > 0:
        what = f"retention lags by {days}, so expired servers, objects and old rows are deleted late"
    else:
        what = f"the system clock is {days} behind the latest time that retention has seen"
    return [
        Issue(
            "controller",
            what,
            "check the system clock; if it is right, run `nova0 manage db sync-clock`",
            key="lags" if lag_s > 0 else "leads",
        )
    ]


def _imminent_end(path: Path, notice: timedelta) -> str:
    """Return the last day of a certificate that ends within `notice`, or "". A short-lived one gets less notice."""
    try:
        certificate = tls.read(path)
    except FileNotFoundError:
        return ""
    end = certificate.not_valid_after_utc
    notice = min(notice, (end - certificate.not_valid_before_utc) / 4)
    return f"{end:%Y-%m-%d}" if end - datetime.now(UTC) < notice else ""
