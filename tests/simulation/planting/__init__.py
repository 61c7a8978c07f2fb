"""The parts of `plant.py`. Each group of mistakes has a file with a table `MISTAKES`."""
