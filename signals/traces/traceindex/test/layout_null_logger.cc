// Run by CMake. Succeeds if the struct in null_logger.cc has RocksDB's layout: the options must
// take one reference to the logger, and release it.
#include "../src/null_logger.cc"

int main()
{
    rocksdb_options_t *options = rocksdb_options_create();
    rocksdb_logger_t logger = {};

    logger.rep = std::make_shared<null_logger>();
    rocksdb_options_set_info_log(options, &logger);
    if (logger.rep.use_count() != 2)
        return 1;
    rocksdb_options_destroy(options);
    return logger.rep.use_count() == 1 ? 0 : 1;
}
