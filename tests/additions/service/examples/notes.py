from contextlib import contextmanager

from tests.contract.example import Rest, unique

EXAMPLES = {"notes": Rest("/notes/v1/notes", "note", lambda tenant: {"title": "a", "text": unique()}, change=None)}


@contextmanager
def open_directory(lab):
    lab.tenant().need("notes")
    (directory := lab.controller.state / "data/notes").chmod(0o755)
    yield "other users can list the notes"
    directory.chmod(0o700)


FAULTS = {"notes": open_directory}
