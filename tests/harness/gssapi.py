"""The client's side of GSSAPI message by message, through the system's library. That reads `KRB5_CONFIG` and
`KRB5CCNAME` from this process."""

import ctypes
from ctypes import byref, c_size_t, c_uint32, c_void_p

MUTUAL = 2
INTEGRITY = 32
CONTINUE_NEEDED = 1


class Buffer(ctypes.Structure):
    _fields_ = (("length", c_size_t), ("value", ctypes.POINTER(ctypes.c_char)))

    @classmethod
    def of(cls, data: bytes) -> Buffer:
        return cls(len(data), ctypes.create_string_buffer(data))

    def data(self) -> bytes:
        return ctypes.string_at(self.value, self.length)


class GssError(Exception):
    """A call of the library has failed."""


class Context:
    def __init__(self, service: str, flags: int = MUTUAL | INTEGRITY):
        self._library = ctypes.CDLL("libgssapi_krb5.so.2")
        self._flags = flags
        self._handle = c_void_p()
        self._service = c_void_p()
        kind = c_void_p.in_dll(self._library, "GSS_KRB5_NT_PRINCIPAL_NAME")
        self._call("import_name", byref(Buffer.of(service.encode())), kind, byref(self._service))

    def step(self, reply: bytes = b"") -> bytes:
        """The ticket at the first call. The second checks the broker's reply."""
        token = Buffer()
        self._call(
            "init_sec_context", None, byref(self._handle), self._service, None, self._flags, 0, None,
            byref(Buffer.of(reply)), None, byref(token), None, None,
        )
        return token.data()

    def wrap(self, message: bytes) -> bytes:
        token = Buffer()
        self._call("wrap", self._handle, 0, 0, byref(Buffer.of(message)), None, byref(token))
        return token.data()

    def unwrap(self, token: bytes) -> bytes:
        message = Buffer()
        self._call("unwrap", self._handle, byref(Buffer.of(token)), byref(message), None, None)
        return message.data()

    def _call(self, name: str, *arguments: object) -> None:
        minor = c_uint32()
        major = getattr(self._library, f"gss_{name}")(byref(minor), *arguments)
        if major not in (0, CONTINUE_NEEDED):
            raise GssError(f"gss_{name}: status {major:#x}, {ctypes.c_int32(minor.value).value}")
