from contextlib import contextmanager


@contextmanager
def dead_cell(lab):
    with lab.cell() as cell:
        cell.kill()
        yield "the cell is unreachable"


FAULTS = {"cells": dead_cell}
