"""One file per kind of agent: what it answers and does on a timer. Start reading here.

`compute.py` and `network.py` run on every host; `conductor.py` and `images.py` on the controller;
`nova0/processes` runs them. `capture.py` and `recovery.py` answer only on the local socket.
"""
