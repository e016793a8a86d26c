"""One service in each syntax of Protocol Buffers, as sources and as descriptors."""

import sys
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from ...processes import output_of

FIRST_LINES = {
    "proto3": 'syntax = "proto3";',
    "proto2": "syntax = 'proto2';",
    "edition": '/* A comment. */ edition = "2023";',
    "implicit edition": 'edition = "2023"; option features.field_presence = IMPLICIT;',
}
# `?` stands for the label of a singular field.
SOURCES = {
    "shop.proto": """
package shop;
import "google/protobuf/any.proto"; import "google/protobuf/duration.proto";
import "google/protobuf/struct.proto";
import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";
import 'types/part.proto';
// import "missing.proto"; service Old { rpc Gone(Item) returns (Item); }
message Item {
  ?string name = 1; ?float price = 2; ?double weight = 3; ?int64 id = 4; ?uint32 count = 5; ?bool sold_out = 6;
  ?bytes data = 7; ?types.Color color = 8; ?types.Part part = 9; repeated types.Part parts = 10;
  repeated float sizes = 11; map<string, float> rates = 12; map<int32, types.Part> slots = 13;
  oneof choice { string text = 14; sint32 number = 15; }
  ?google.protobuf.Any extra = 16; repeated google.protobuf.Any extras = 17; ?google.protobuf.Timestamp at = 18;
  ?google.protobuf.Duration age = 19; ?google.protobuf.FloatValue tax = 20; ?google.protobuf.Struct loose = 21;
  repeated types.Color colors = 22;
}
service Shop {
  rpc Echo(Item) returns (Item);
  rpc List(Item) returns (stream Item);
  rpc Last(stream Item) returns (Item);
  rpc Chat(stream Item) returns (stream Item);
}
""",
    "types/part.proto": """
package types;
enum Color { NONE = 0; RED = 1; BLUE = 2; }
message Part { ?string label = 1; ?float share = 2; ?Part inner = 3; }
""",
    "gift.proto": """
package gifts;
import "types/part.proto";
message Gift { ?string note = 1; ?float value = 2; ?types.Part wrapping = 3; }
service Gifts { rpc Echo(Gift) returns (Gift); }
""",
}
SERVICES = ["shop.Shop", "gifts.Gifts"]


@dataclass(frozen=True)
class Schema:
    sources: dict[str, bytes]
    protoset: bytes


@cache
def schema_in(syntax: str) -> Schema:
    label = "optional " if syntax == "proto2" else ""
    sources = {name: (FIRST_LINES[syntax] + text.replace("?", label)).encode() for name, text in SOURCES.items()}

    with TemporaryDirectory() as folder:
        for name, text in sources.items():
            Path(folder, name).parent.mkdir(exist_ok=True)
            Path(folder, name).write_bytes(text)
        flags = [f"-I{folder}", "--include_imports", f"--descriptor_set_out={folder}/set"]
        output_of(sys.executable, "-m", "grpc_tools.protoc", *flags, *sources)
        return Schema(sources, Path(folder, "set").read_bytes())
