"""The program in Heat's sandbox, where nova0 is not installed.

Its modules import Heat inside functions, because nova0's own environment lacks Heat.
"""
