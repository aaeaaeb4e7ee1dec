// A dry run of IngestParts, with which a leader finds out before it proposes whether its own apply can succeed.
#pragma once
#include <cstdint>

#include "row_files.h"

namespace karst::ingest {

/**
 * Does for one part everything that IngestParts can fail at, and leaves the DB unchanged. It reads the part once.
 * @param bytes  the size of all rows of the ingest
 * @returns InvalidArgument if the part is missing or damaged; Corruption if the DB is damaged where the part belongs
 */
rocksdb::Status CheckPart(Engine* engine, const Part& part, uint64_t bytes);

}  // namespace karst::ingest
