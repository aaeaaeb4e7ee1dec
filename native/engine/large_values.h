// The table property `karst.large` (LAYOUT.md): which keys of a file have a large value, without reading the file.
#pragma once
#include <rocksdb/table_properties.h>

#include <memory>
#include <string>

#include "file_tree.h"

namespace karst {

/** Writes the property into each new file of CF default. */
std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> NewLargeValuesFactory();

/** False if it is certain that none of the files has a value of more than 16 KiB for the key. */
bool MayHaveLargeValue(const FileTree& tree, const std::string& key);

}  // namespace karst
