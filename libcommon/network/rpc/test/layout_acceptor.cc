// Run by CMake. Succeeds if the class in acceptor.cc has gRPC's layout: a server that gets a
// connection through it must begin to speak HTTP/2.
#include "../src/acceptor.cc"

#include <grpc/grpc_security.h>
#include <sys/socket.h>
#include <unistd.h>

int main()
{
    static const grpc_arg_pointer_vtable borrowed = {
        [](void *pointer) { return pointer; }, [](void *) {}, [](void *, void *) { return 0; }};
    const unsigned char settings_frame = 4;
    char address[] = "external:check";
    void *acceptor = nullptr;
    grpc_arg arg = {GRPC_ARG_POINTER, address, {}};
    const grpc_channel_args args = {1, &arg};
    unsigned char header[9];
    int fds[2];

    alarm(60);
    arg.value.pointer = {&acceptor, &borrowed};
    grpc_init();
    grpc_server *server = grpc_server_create(&args, nullptr);
    grpc_completion_queue *queue = grpc_completion_queue_create_for_next(nullptr);
    grpc_server_register_completion_queue(server, queue, nullptr);
    grpc_server_add_http2_port(server, address, grpc_insecure_server_credentials_create());
    grpc_server_start(server);
    if (acceptor == nullptr || socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds) != 0)
        _exit(1);
    tide__rpc_acceptor_take(acceptor, -1, fds[0]);
    while (recv(fds[1], header, sizeof(header), MSG_PEEK) != sizeof(header))
        grpc_completion_queue_next(queue, gpr_time_from_millis(10, GPR_TIMESPAN), nullptr);
    _exit(header[3] == settings_frame ? 0 : 1);
}
