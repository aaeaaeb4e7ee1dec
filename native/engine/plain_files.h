// The lowest layer of the engine's file system, below the encryption. Its files for random reads obey NoWaitScope.
#pragma once
#include <rocksdb/file_system.h>

#include <memory>

namespace karst {

/** The default file system, except for its files for random reads. */
std::shared_ptr<rocksdb::FileSystem> PlainFiles();

}  // namespace karst
