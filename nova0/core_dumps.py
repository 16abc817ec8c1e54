"""A process that holds the keys of volumes must not write its memory to a disk when it crashes."""

import resource


def forbid() -> None:
    """For this process, and the programs that it starts from now on. The limit is one byte: too little for a file,
    and the only one at which the kernel hands nothing to a program named in `core_pattern` either."""
    most = resource.getrlimit(resource.RLIMIT_CORE)[1]
    resource.setrlimit(resource.RLIMIT_CORE, (1 if most else 0, most))
