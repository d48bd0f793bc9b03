"""An asynchronous client for Millpond's NATS service. Start with `connect`."""

from ._cache import Cache, Client, Description, Record, Writes, connect
from ._consumer import Batch, Change, ConsumeOptions, Consumer, Filter
from ._service import Failure, Fields, MillpondError, Value

__all__ = [
    "Batch",
    "Cache",
    "Change",
    "Client",
    "ConsumeOptions",
    "Consumer",
    "Description",
    "Failure",
    "Fields",
    "Filter",
    "MillpondError",
    "Record",
    "Value",
    "Writes",
    "connect",
]
