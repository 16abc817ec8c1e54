"""Environment files are read as Docker Compose reads them, and values that look secret are recognized."""

import pytest

from nova0.system import env_file, redaction
from nova0.system.user_text import TextError

pytestmark = pytest.mark.quick


def parse(text, **environment):
    return env_file.parse(text.encode(), {}, environment)


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("A=b", "b"),
        ("  export A = b c  ", "b c"),
        ("A: b", "b"),
        ("A=", ""),
        ("A=1\n\n# A=3\nA=2", "2"),
        ("A=b # comment", "b"),
        ("A=b#c", "b#c"),
        ('A="b # c" # comment', "b # c"),
        ("A='$B ${B} \\t'", "$B ${B} \\t"),
        (r"A='Let\'s go\\'", r"Let's go\\"),
        (r'A="{\"a\": \"\t\\n\0101\q\$B\"}"', '{"a": "\t\\nA\\q$B"}'),
        (r"A=b\tc'd'", r"b\tc'd'"),
        ("A=$$B $ 5$ $2y", "$B $ 5$ $2y"),
        ('C=c\nA="$B/${C}d"', "b/cd"),
        ("B=file\nA=$B", "b"),
        ("A=${EMPTY:-x}${EMPTY-y}${UNSET-z}", "xz"),
        ("A=${EMPTY:+x}${EMPTY+y}${UNSET+z}${B:?}", "yb"),
        ("A=${UNSET:-${UNSET:-$B}c}d${B}", "bcdb"),
        ("A=é中", "é中"),
    ],
)
def test_a_value_follows_the_rules_of_compose(text, value):
    found = parse(text, B="b", EMPTY="")
    assert (found.values["A"], found.warnings) == (value, [])


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "cp1252"])
def test_windows_files_are_read(encoding):
    raw = '# database\r\nDB_PASSWORD="sécret"\r\n\r\nTZ=Europe/Berlin\r\n'.encode(encoding)
    assert env_file.parse(raw, {}, {}).values == {"DB_PASSWORD": "sécret", "TZ": "Europe/Berlin"}


def test_the_environment_and_earlier_files_supply_values_and_missing_ones_are_reported():
    found = env_file.parse(b"B\nMISSING\nC=$A\nD=pa$sword", {"A": "a"}, {"B": "b", "OTHER": "x"})
    assert (found.values, found.without_value) == ({"A": "a", "B": "b", "C": "a", "D": "pa"}, ["MISSING"])
    [warning] = found.warnings
    assert warning.startswith("line 4: D ") and "sword" not in warning


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ('A="s3cret', "does not end with that quote"),
        ('A="s3cret"s', "does not end with that quote"),
        ('A="s3cret\nmore"', "line break"),
        (r'A="s3cret\n"', "line break"),
        ("MY NAME=s3cret", "NAME=VALUE"),
        ("A=s3cret${B", "invalid"),
        ("A=s3cret${B:-c", "invalid"),
        ("A=${B:?s3cret}", "requires the variable B"),
        ("A=" + "${B:-" * 20 + "}" * 20, "16 levels"),
        ("A=" + "$FIRST" * 20_000, "more than 49149 characters"),
    ],
    ids=lambda text: text[:20],
)
def test_an_error_names_the_line_but_not_the_value(text, error):
    with pytest.raises(TextError, match=f"^line 3: .*{error}") as raised:
        parse(f"FIRST=first\n# comment\n{text}")
    assert "s3cret" not in str(raised.value)


@pytest.mark.parametrize(
    "variable",
    [
        "POSTGRES_PASSWORD=x",
        "TS_AUTHKEY=x",
        "db_pass=x",
        "MYSQL_PWD=x",
        "ADMIN_TOKEN=x",
        "DATABASE_URL=postgres://app:a/b@db/app",
        "BROKER=redis://:x@cache",
        "DB=Server=db;Password=x",
        "FEED=https://example.org/?api_key=x",
        'CONFIG={"secret": "x"}',
        "ARGS=--token x",
    ],
)
def test_a_secret_is_recognized(variable):
    assert redaction.is_secret(*variable.split("=", 1))


@pytest.mark.parametrize("variable", ["TZ=Europe/Berlin", "KEYBOARD=de", "AUTHOR=kim", "URL=http://a:80/b", "TOKEN="])
def test_an_ordinary_variable_is_shown(variable):
    assert not redaction.is_secret(*variable.split("=", 1))


def test_the_secret_arguments_of_a_command_are_masked():
    command = "redis --requirepass x --no-auth --port 1 --token=x amqp://a:x@b".split()  # noqa: SIM905
    masked = " ".join(redaction.masked_command([*command, "exec app --password x"])).replace(redaction.MASK, "*")
    assert masked == "redis --requirepass * --no-auth --port 1 --token=* * *"
