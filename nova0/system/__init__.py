"""Small helpers for files, processes, threads and clocks. They know nothing about clouds."""
