"""The state of additional controllers and of the warm standby, and the messages that keep their copies current."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, Struct

from nova0.objects import state_files
from nova0.objects.fields import HostName, Line, Word

MAX_STANDBY_AGE_S = 10.0
DataFile = Annotated[str, Meta(pattern=rf"\A(?:{state_files.DATA_PATTERN})\Z")]
Shard = Annotated[str, Meta(pattern=rf"\A(?:{state_files.SHARD_PATTERN})\Z")]
Timestamp = Annotated[int, Meta(ge=0, le=2**33)]
KeyFile = Annotated[str, Meta(pattern=rf"\A(?:{state_files.KEY_PATTERN})\Z")]


class Inheritance(Struct, frozen=True, kw_only=True):
    """The keys and API settings that another machine needs to act as the controller."""

    files: dict[KeyFile, bytes]
    api_port: Annotated[int, Meta(ge=1, le=65535)]
    is_public: bool
    vip: Annotated[str, Meta(pattern=r"\A[0-9.]{0,15}\Z")] = ""

    def __repr__(self) -> str:
        return f"<{len(self.files)} secret files>"


class StoreCopy(Struct, frozen=True, kw_only=True):
    """Describes the copy on a standby. `age_s` is None until the first copy is complete."""

    controller: Line = ""  # It is empty if the machine is not a standby.
    store_id: Word = ""
    mark: int = -1
    keys_digest: bytes = b""
    age_s: float | None = None
    missing_files: int = 0
    epoch: int = 0  # The latest epoch that the machine has seen.


class StandbyStatus(Struct, frozen=True, kw_only=True):
    host: HostName
    age_s: float | None
    missing_files: int
    error: str


class ControllerStatus(Struct, frozen=True, kw_only=True):
    host: HostName
    role: Literal["leader", "follower", "api"]
    state: str
    version: str
    schema: int
    complete: bool = True  # It is false if the leader has found that this controller may lack data files.


class Problem(Struct, frozen=True):
    host: str
    what: str
    remedy: str
    is_transfer: bool = False  # A large file may be on its way.
    key: str = ""  # See `Issue.key`.


class Redundancy(Struct, frozen=True, kw_only=True):
    """`controllers` is empty without failover. `error` says why the reporting controller cannot take part in it."""

    controllers: list[ControllerStatus] = []
    epoch: int = 0
    error: str = ""
    standby: StandbyStatus | None = None

    def problems(self) -> list[Problem]:
        """Return the conditions that reduce the cloud's protection against the loss of a machine."""
        found = [
            Problem(
                one.host,
                f"the controller is {one.state}",
                f"run `nova0 up` there, or `nova0 evict {one.host}`",
                key="controller down",
            )
            for one in self.controllers
            if one.state not in ("up", "suspect")
        ]
        remedy = "wait for the transfer, or check its free space and the leader's log"
        found += [
            Problem(one.host, "the controller lacks data files", remedy, is_transfer=True, key="controller files")
            for one in self.controllers
            if one.state in ("up", "suspect") and not one.complete
        ]
        if (standby := self.standby) and (standby.age_s is None or standby.age_s > MAX_STANDBY_AGE_S):
            age = "is not complete" if standby.age_s is None else f"is {standby.age_s:.0f} s old"
            remedy = standby.error or "wait for the transfer"
            found.append(
                Problem(
                    standby.host,
                    f"the standby's copy {age}",
                    remedy,
                    is_transfer=not standby.error,
                    key="standby behind",
                )
            )
        elif standby and standby.error:
            found.append(
                Problem(standby.host, "the standby's copy is not complete", standby.error, key="standby error")
            )
        elif standby and standby.missing_files:
            remedy = "run `nova0 doctor` and `nova0 standby status` on the controller"
            found.append(
                Problem(
                    standby.host, f"the standby lacks data files ({standby.missing_files})", remedy, key="standby files"
                )
            )
        return found
