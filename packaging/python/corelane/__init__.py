"""Starts Corelane brokers for tests. With pytest, use the fixtures `corelane` and `fresh_corelane`."""

from .broker import Broker, BrokerError, program_path

__all__ = ["Broker", "BrokerError", "program_path"]
