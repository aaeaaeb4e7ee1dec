// The table property `karst.large` (LAYOUT.md): which keys of a file have a large value, without reading the file.
#pragma once
#include <rocksdb/table_properties.h>

#include <memory>
#include <string>

#include "file_tree.h"

namespace karst {

/** Writes the property into each new file of CF default. */
std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> NewLargeValuesFactory();

enum class LargeValue { kAbsent, kListed, kUnknown };

/** Whether a file has a value of more than 16 KiB for the key. It is unknown if no file lists the key, and one that spans it has no list. */
LargeValue FindLargeValue(const FileTree& tree, const std::string& key);

}  // namespace karst
