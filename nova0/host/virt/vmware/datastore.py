"""Transfers and deletes the files in a server's directory on a datastore.

A disk is a flat file with the guest's bytes, and a descriptor that this module writes. ESXi therefore never parses a
descriptor that a tenant supplied.
"""

from __future__ import annotations

import http.client
import os
import re
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import BinaryIO
from urllib.parse import quote, urlencode

from nova0.host.virt.vmware.cluster import Cluster
from nova0.host.virt.vmware.session import Failure
from nova0.system.threads import offload

SECTOR_BYTES = 512
BLOCK_BYTES = 1 << 20
MAX_DESCRIPTOR_BYTES = 1 << 16
_DESCRIPTOR = """# Disk DescriptorFile
version=1
encoding="UTF-8"
CID=fffffffe
parentCID=ffffffff
createType="vmfs"

RW {sectors} VMFS "{disk}-flat.vmdk"

ddb.adapterType = "lsilogic"
ddb.geometry.cylinders = "{cylinders}"
ddb.geometry.heads = "255"
ddb.geometry.sectors = "63"
ddb.virtualHWVersion = "8"
"""


class Directory:
    """A top-level directory of a datastore. The methods name a disk without the suffix .vmdk."""

    def __init__(self, cluster: Cluster, datastore: str, name: str) -> None:
        self._cluster, self._session, self._datastore, self._name = cluster, cluster.session, datastore, name

    def path(self, file: str = "") -> str:
        """Return the path of a file, or of the directory, in the notation of the vSphere API."""
        return f"[{self._datastore}] {self._name}/{file}".removesuffix("/")

    def create(self) -> None:
        from pyVmomi import vim

        with suppress(vim.fault.FileAlreadyExists):
            make = self._session.content.fileManager.MakeDirectory
            self._session.call(make, name=self.path(), datacenter=self._cluster.datacenter)

    def delete(self, file: str = "") -> None:
        """Delete a file, or the directory with its contents. A missing file is no error."""
        from pyVmomi import vim

        with suppress(vim.fault.FileNotFound):
            delete = self._session.content.fileManager.DeleteDatastoreFile_Task
            self._session.run(delete, name=self.path(file), datacenter=self._cluster.datacenter)

    def upload(self, file: str, source: Path) -> None:
        with open(source, "rb") as opened:
            self._put(file, _blocks(opened), os.fstat(opened.fileno()).st_size)

    def disk_size(self, disk: str) -> int | None:
        """Return the size of a disk in bytes, or None if it is missing or its upload was interrupted."""
        with self._request("GET", f"{disk}.vmdk") as response:
            if response.status == http.HTTPStatus.NOT_FOUND:
                return None
            extents = re.findall(rb'^RW (\d{1,15}) (\w+) "', response.read(MAX_DESCRIPTOR_BYTES), re.MULTILINE)
        if [kind for _, kind in extents] != [b"VMFS"]:
            raise Failure(f"{self.path(disk)}.vmdk is not a flat disk: convert it with vmkfstools")
        return int(extents[0][0]) * SECTOR_BYTES

    def upload_disk(self, disk: str, raw: Path) -> None:
        """Create a disk from a raw file. The descriptor is written last, so that it marks a complete disk."""
        sectors = raw.stat().st_size // SECTOR_BYTES
        descriptor = _DESCRIPTOR.format(sectors=sectors, disk=disk, cylinders=max(1, sectors // (255 * 63))).encode()
        self.upload(f"{disk}-flat.vmdk", raw)
        self._put(f"{disk}.vmdk", iter([descriptor]), len(descriptor))

    def download_disk(self, disk: str, raw: Path, check: Callable[[], None]) -> None:
        """Write a disk that no running machine uses to a sparse raw file. An error from `check` ends the download."""
        size, zeros = self.disk_size(disk), bytes(BLOCK_BYTES)
        with self._request("GET", f"{disk}-flat.vmdk") as response, open(raw, "wb") as file:
            while block := response.read(BLOCK_BYTES):
                check()
                if block == zeros:
                    file.seek(BLOCK_BYTES, os.SEEK_CUR)
                else:
                    offload(file.write, block)
            if response.status != http.HTTPStatus.OK or file.tell() != size:
                raise Failure(f"the download of {self.path(disk)}.vmdk is incomplete: try again")
            file.truncate()

    def copy_disk(self, source: str, disk: str, check: Callable[[], None]) -> None:
        """Copy the disk at a datastore path, merged with its parents, to a flat disk in this directory."""
        self._session.run(
            self._session.content.virtualDiskManager.CopyVirtualDisk_Task,
            while_waiting=check,
            sourceName=source,
            sourceDatacenter=self._cluster.datacenter,
            destName=self.path(f"{disk}.vmdk"),
            destDatacenter=self._cluster.datacenter,
        )

    def delete_disk(self, disk: str) -> None:
        self.delete(f"{disk}.vmdk")
        self.delete(f"{disk}-flat.vmdk")

    def _put(self, file: str, blocks: Iterator[bytes], size: int) -> None:
        with self._request("PUT", file, blocks, size) as response:
            response.read(MAX_DESCRIPTOR_BYTES)

    @contextmanager
    def _request(
        self, method: str, file: str, body: Iterator[bytes] | None = None, size: int = 0
    ) -> Iterator[http.client.HTTPResponse]:
        """Yield a successful response, or the response 404 to a GET."""
        connection, headers = self._session.https()
        if body:
            headers |= {"Content-Type": "application/octet-stream", "Content-Length": str(size)}
        query = urlencode({"dcPath": self._cluster.datacenter_path, "dsName": self._datastore}, quote_via=quote)
        with closing(connection):
            connection.request(method, f"/folder/{quote(self._name)}/{quote(file)}?{query}", body, headers)
            with connection.getresponse() as response:
                if response.status == http.HTTPStatus.UNAUTHORIZED:
                    raise Failure(f"vCenter ended the session during {method} {self.path(file)}: try again")
                if response.status >= 300 and (method, response.status) != ("GET", http.HTTPStatus.NOT_FOUND):
                    raise Failure(
                        f"vCenter answered {method} {self.path(file)} with status {response.status}: check the "
                        "datastore's free space and the account's privileges"
                    )
                yield response


def _blocks(file: BinaryIO) -> Iterator[bytes]:
    while block := offload(file.read, BLOCK_BYTES):
        yield block
