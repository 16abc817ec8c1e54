"""The calls with which a controller keeps other machines ready to replace it."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from nova0.mesh.streams.files import FileOffer
from nova0.mesh.streams.tickets import Ticket
from nova0.mesh.surface import CONTROLLER, LONG, MEMBER, NORMAL, SELF, SHORT, Surface, call
from nova0.objects.fields import PortNumber, Text, Word
from nova0.objects.redundancy import DataFile, Inheritance, KeyFile, Shard, StoreCopy, Timestamp
from nova0.rpcapi.backup_files import BackupFilesAPI

BLOCK_BYTES = 16 << 10
MAX_BLOCKS = 1 << 18  # This limits a standby's database to 4 GiB.
BlockNumber = Annotated[int, Meta(ge=0, lt=MAX_BLOCKS)]
Block = Annotated[bytes, Meta(max_length=BLOCK_BYTES)]
Seconds = Annotated[float, Meta(ge=0, le=1e9)]
Count = Annotated[int, Meta(ge=0)]


class DataFilesAPI(Surface):
    """The calls that a standby and a controller have in common."""

    @call(timeout=NORMAL, repeatable=True)
    def list_files(self, shard: Shard) -> dict[DataFile, Timestamp]:  # type: ignore[empty-body]
        """List the copies of images, volume backups and S3 objects in one shard, with their modification times."""

    @call(timeout=LONG, repeatable=True)
    def receive_file(self, name: DataFile, offer: FileOffer, modified: Timestamp) -> None:
        """Download a file from the caller, and return when the copy is durable."""

    @call(timeout=NORMAL, repeatable=True)
    def remove_files(self, names: list[DataFile]) -> None:
        """Remove the copies of deleted files."""


class ReplicaAPI(DataFilesAPI, BackupFilesAPI):
    """Every member serves this topic, so that it can become the warm standby. No call returns a part of that copy."""

    topic = "replica"
    served_by = MEMBER

    @call(timeout=SHORT, allow=(CONTROLLER, SELF), repeatable=True)
    def status(self) -> StoreCopy:  # type: ignore[empty-body]
        """Describe this machine's copy of the database."""

    @call(timeout=NORMAL, repeatable=True)
    def begin(self, store_id: Word) -> None:
        """Become the caller's standby, and accept its database even if the current copy is newer."""

    @call(timeout=LONG, repeatable=True)
    def discard(self) -> None:
        """Stop being a standby, and delete the copy with its keys."""

    @call(timeout=NORMAL, repeatable=True)
    def block_hashes(self) -> bytes:  # type: ignore[empty-body]
        """Return the hash of each block of the spare database file, in which the next copy is assembled."""

    @call(timeout=NORMAL, repeatable=True)
    def write_blocks(self, blocks: dict[BlockNumber, Block]) -> None:
        """Write blocks to the spare database file."""

    @call(timeout=NORMAL, repeatable=True)
    def commit(
        self, store_id: Word, mark: Count, size: Count, digest: bytes, keys: Inheritance, age_s: Seconds
    ) -> None:
        """Verify the spare file, and make it the current copy. `age_s` is the time since its snapshot was taken."""

    @call(timeout=SHORT, repeatable=True)
    def confirm(self, mark: Count, age_s: Seconds, missing_files: Count) -> None:
        """Note that the database was still at this commit `age_s` ago. Nothing is written."""


class CertificateAPI(Surface):
    """The calls with which the leader obtains and distributes the ACME certificate."""

    @call(timeout=SHORT, repeatable=True)
    def answer_challenges(self, port: PortNumber, answers: dict[Word, Word]) -> None:
        """Serve the answers to these HTTP-01 tokens for a few minutes. Without answers, close the port."""

    @call(timeout=SHORT, repeatable=True)
    def install_certificate(self, pem: Text) -> None:
        """Present this chain with its key on all TLS ports, or stop presenting it if `pem` is empty."""


class ControllerAPI(DataFilesAPI, CertificateAPI):
    """Every controller of a cloud with failover serves this topic."""

    topic = "controller"
    served_by = CONTROLLER

    @call(timeout=LONG, repeatable=True)
    def offer_file(self, name: DataFile) -> FileOffer:  # type: ignore[empty-body]
        """Let the calling leader download a file that it lacks."""

    @call(timeout=SHORT, repeatable=True)
    def synchronized(self, mesh_files: dict[KeyFile, bytes]) -> None:
        """Note that this controller has all data files, and install the leader's signer if it has been rotated."""


class LeaderAPI(Surface):
    """Only the controller that holds the lease serves this topic."""

    topic = "leader"
    served_by = CONTROLLER

    @call(timeout=SHORT, repeatable=True)
    def inherit(self) -> Inheritance:  # type: ignore[empty-body]
        """Return the cloud's keys to a controller that has just joined. Raises NotAllowed after its first start."""

    @call(timeout=SHORT, repeatable=True)
    def forward(self, client: Word, api: Word) -> Ticket:  # type: ignore[empty-body]
        """Offer a stream for one HTTP request, which `client` has sent to the port of `api` or to the shared port."""

    @call(timeout=SHORT, repeatable=True)
    def attach_api(self, version: Word, schema: Count) -> Ticket:  # type: ignore[empty-body]
        """Offer the channel of an API worker to an API machine. Raises Incompatible if its version differs."""
