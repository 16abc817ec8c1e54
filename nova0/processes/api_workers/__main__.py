"""The fork server of API workers, as `pool` starts it. Arguments: files of options."""

if __name__ == "__main__":
    import gc
    import sys

    from nova0.system import monkey

    gc.disable()  # imports make little garbage
    monkey.patch_all()

    from nova0.processes.api_workers import worker

    worker.main(sys.argv[1:])
