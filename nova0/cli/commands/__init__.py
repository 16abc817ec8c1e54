"""One file per command of `nova0`. `agent_run.py` is `nova0 agent run`.

A command's docstring is its help, its example and its page in docs/reference/commands.md. It has
`configure(parser)`, `run(args)`, which returns a `Result` or an exit code, and, where it prints data, `JSON = True`.
Only the standard library and light modules of the CLI may be imported at the top: completion and suggestions read
every file here.
"""
