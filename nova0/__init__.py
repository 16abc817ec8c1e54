"""nova0: a small compute cloud without a broker."""

import sys

from nova0.moved_modules import Finder

sys.meta_path.insert(0, Finder())

__version__ = "0.5.0.dev0"
