"""Runs the backup worker under its former name, which a controller of release 0.4.0 uses until it restarts."""

from nova0.moved_modules import forward_to

if __name__ == "__main__":
    from nova0.processes.backups.worker import main

    main()
else:
    forward_to(__name__, "nova0.processes.backups.worker")
