// What a store has written lately, in memory, until RocksDB flushes it: the apply thread and every read go through it.
#pragma once
#include <rocksdb/memtablerep.h>

#include <memory>

namespace karst {

class InsertionLogs;

/** In place of RocksDB's skip list, which costs more. For its bytewise comparator, and one writer at a time. */
std::shared_ptr<rocksdb::MemTableRepFactory> NewTreeMemtables(std::shared_ptr<InsertionLogs> logs = nullptr);

}  // namespace karst
