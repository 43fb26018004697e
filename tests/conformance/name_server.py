"""A name server: name_server.py ADDRESS RECORDS

RECORDS is a JSON object with the IPv4 addresses of each host name, which are served in that order.
Prints a line when it listens.
"""

import json
import socket
import struct
import sys

HEADER_BYTES = 12
TYPE_A = 1
CLASS_IN = 1
FOUND, NO_SUCH_NAME = 0x8580, 0x8583
QUERIED_NAME = 0xC000 + HEADER_BYTES  # a pointer into the message
TTL_S = 30


def respond(query, records):
    labels, offset = [], HEADER_BYTES
    while length := query[offset]:
        labels.append(query[offset + 1:offset + 1 + length].decode().lower())
        offset += 1 + length
    name = ".".join(labels)
    [kind] = struct.unpack_from(">H", query, offset + 1)
    addresses = records.get(name, []) if kind == TYPE_A else []
    flags = FOUND if name in records else NO_SUCH_NAME

    response = query[:2] + struct.pack(">5H", flags, 1, len(addresses), 0, 0)
    response += query[HEADER_BYTES:offset + 5]
    for address in addresses:
        response += struct.pack(">3HIH", QUERIED_NAME, TYPE_A, CLASS_IN, TTL_S, 4)
        response += socket.inet_aton(address)
    return response


def main(address, records):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind((address, 53))
        print("ready", flush=True)
        while True:
            query, client = server.recvfrom(512)
            server.sendto(respond(query, records), client)


if __name__ == "__main__":
    main(sys.argv[1], json.loads(sys.argv[2]))
