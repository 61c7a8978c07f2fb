"""The published figures and the goals for many shards and partitions: one run, on one build.

cases.py      the names of the loads and the contenders
table.py      the rows of the table, the chart and the calculation for 32 cores
targets.py    the goals
session.py    a run: its brokers, its rounds, and what happens when a load fails
single.py     the groups of loads on one broker
replicated.py the group of loads on three brokers
clients.py    one load, measured and checked
process.py    what the kernel says of a broker's process
record.py     the file of results
pages.py      the report, and the generated parts of the documents
"""
