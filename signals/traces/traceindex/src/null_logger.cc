// In C++, because the C interface of RocksDB 7 can take a logger, but cannot create one.
#include <rocksdb/c.h>
#include <rocksdb/env.h>

// What the C interface expects behind its opaque type. See test/layout_null_logger.cc.
struct rocksdb_logger_t {
    std::shared_ptr<rocksdb::Logger> rep;
};

namespace
{
struct null_logger : rocksdb::Logger {
    using rocksdb::Logger::Logv;
    void Logv(const char * /*format*/, va_list /*arguments*/) override
    {
    }
};
} // namespace

extern "C" void tide__lsm_set_null_logger(rocksdb_options_t *options)
{
    rocksdb_logger_t logger = {std::make_shared<null_logger>()};

    rocksdb_options_set_info_log(options, &logger);
}
