// Passes accepted sockets to a gRPC server. gRPC's C function for that does not support TLS, so
// this uses the interface behind grpc::experimental::ExternalConnectionAcceptor. Its header is not
// installed; the class below has the same table of virtual functions. The build checks that
// with test/layout_acceptor.cc.
#include <grpc/grpc.h>

namespace grpc_core
{
class TcpServerFdHandler
{
  public:
    virtual ~TcpServerFdHandler() = default;
    virtual void Handle(int listener, int fd, grpc_byte_buffer *already_read) = 0;
};
} // namespace grpc_core

extern "C" __attribute__((no_sanitize("vptr"))) void tide__rpc_acceptor_take(void *acceptor,
                                                                             int listener, int fd)
{
    static_cast<grpc_core::TcpServerFdHandler *>(acceptor)->Handle(listener, fd, nullptr);
}
