"""Accepts remote_write requests and forgets them, to measure how fast `tidemark bench` makes samples.

    python3 bench/loadgen/sink.py 9999 &
    taskset -c 1 tidemark bench load --url http://127.0.0.1:9999/api/v1/write --connections 1 --scrapes 3000
"""
import socket
import sys
import threading

REPLY = b"HTTP/1.1 204 No Content\r\n\r\n"


def serve(connection):
    buffer = memoryview(bytearray(1 << 20))
    with connection:
        while True:
            got = 0
            while (end := bytes(buffer[:got]).find(b"\r\n\r\n")) < 0:
                received = connection.recv_into(buffer[got : got + 4096])
                if received == 0:
                    return
                got += received
            head = bytes(buffer[:end]).lower()
            length = head.partition(b"content-length:")[2].partition(b"\r\n")[0]
            left = int(length or 0) - (got - end - 4)
            while left > 0:
                received = connection.recv_into(buffer[: min(left, len(buffer))])
                if received == 0:
                    return
                left -= received
            connection.sendall(REPLY)


def main():
    with socket.create_server(("127.0.0.1", int(sys.argv[1]))) as server:
        while True:
            connection, _ = server.accept()
            threading.Thread(target=serve, args=(connection,), daemon=True).start()


if __name__ == "__main__":
    main()
