"""XML from another party costs memory in proportion to its size, at every place where it enters."""

import tracemalloc

import pytest

from nova0.controller.api.aws.s3 import documents
from nova0.controller.errors import AwsError
from nova0.host.virt.libvirt.migration import incoming_xml
from nova0.mesh.errors import NotAllowed
from nova0.system import bounded_xml

MIB = 2**20
READERS = {"s3": lambda data: documents.parse(data, "Delete"), "migration": incoming_xml.cookie}


def numbered(pattern, count):
    return "".join(pattern.format(number) for number in range(count))


def peak_of(function):
    tracemalloc.start()
    try:
        function()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


COSTLY = {
    "long namespace": lambda: f'<Delete xmlns="{"u" * 100_000}">{numbered("<a{}/>", 2000)}</Delete>',
    "long prefixed namespace": lambda: f'<Delete xmlns:p="{"u" * 100_000}">{numbered("<p:a{}/>", 2000)}</Delete>',
    "attributes": lambda: "<Delete" + numbered(' a{}=""', 150_000) + "/>",
    "attributes in a short tag": lambda: "<Delete" + numbered(' a{}=""', 33) + "/>",
    "attributes in all": lambda: "<Delete>" + ("<a" + numbered(' a{}=""', 30) + "/>") * 2000 + "</Delete>",
    "long name": lambda: f"<Delete><{'a' * 65}/></Delete>",
    "depth": lambda: f"<Delete>{'<a>' * 40_000}{'</a>' * 40_000}</Delete>",
    "elements": lambda: f"<Delete>{'<a/>' * 400_000}</Delete>",
    "entities": lambda: '<!DOCTYPE d [<!ENTITY e "text">]><Delete>&e;</Delete>',
}


@pytest.mark.parametrize("reader", READERS)
@pytest.mark.parametrize("name", COSTLY)
def test_a_costly_document_is_refused_with_little_memory(reader, name):
    data = COSTLY[name]().encode()

    def refuse():
        with pytest.raises((AwsError, NotAllowed)) as raised:
            READERS[reader](data)
        assert reader != "s3" or raised.value.kind == "MalformedXML"

    assert peak_of(refuse) < 12 * MIB


@pytest.mark.parametrize("reader", READERS)
def test_a_namespace_is_not_copied_into_each_name(reader):
    data = f'<Delete xmlns="{"u" * 8000}">{numbered("<a{}/>", 2000)}</Delete>'.encode()
    assert peak_of(lambda: READERS[reader](data)) < MIB


@pytest.mark.quick
def test_prefixes_are_removed_and_text_survives_the_borders_of_pieces():
    text = "é&amp;<![CDATA[<]]>&#x41;" * 3000
    data = f'\ufeff<?xml version="1.0"?><!-- c --><s:a xmlns:s="u" s:type="t"><b>{text}</b></s:a>{" " * 20_000}'
    tree = bounded_xml.parse(data.encode(), max_nodes=3, max_depth=2)
    assert (tree.tag, tree.attrib, tree.findtext("b")) == ("a", {"type": "t"}, "é&<A" * 3000)


@pytest.mark.quick
@pytest.mark.parametrize(
    "data", [b"", b"<a>", b"<a/><a/>", b"<a>\xff</a>", b"<a>&e;</a>", b"<a:/>", "<a/>".encode("utf-16")]
)
def test_a_malformed_document_is_refused(data):
    with pytest.raises(AwsError, match="The XML document is invalid"):
        documents.parse(data, "a")


def test_the_longest_list_of_parts_is_parsed_in_many_turns():
    part = f'<Part xmlns="{documents.NAMESPACE}"><ETag>e</ETag><PartNumber>1</PartNumber><Checksum>c</Checksum></Part>'
    data, turns = f"<Parts>{part * 10_000}</Parts>".encode(), []
    limits = {"max_nodes": documents.MAX_NODES, "max_depth": documents.MAX_DEPTH}
    assert len(bounded_xml.parse(data, **limits, pause=lambda: turns.append(1))) == 10_000
    assert len(turns) > 100
