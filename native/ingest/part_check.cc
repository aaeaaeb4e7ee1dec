#include "part_check.h"

#include <unistd.h>

#include <cerrno>
#include <string>

#include "../engine/checked_iterator.h"

namespace karst::ingest {
namespace {

using rocksdb::Status;

Status Lost(const std::string& reason) { return Status::InvalidArgument("a staged file is missing or damaged", reason); }

/** @param firstKey  set to the part's first key */
Status Verify(const Engine* engine, const Part& part, std::string* firstKey) {
  if (access(part.path.c_str(), F_OK) != 0 && errno == ENOENT) return Lost(part.path + " does not exist");
  SstRows rows(engine, SstRows::kOwn);
  Status status = OpenVerified(part, &rows);
  if (status.ok()) {
    rows->SeekToFirst();
    if (rows->Valid()) *firstKey = rows->key().ToString();
    status = rows->status();
  }
  return status.IsCorruption() ? Lost(status.ToString()) : status;
}

/** Fails if the staging folder is on another file system than the DB, or on one without hard links. */
Status TryLink(Engine* engine, const Part& part) {
  const std::string path = engine->db()->GetName() + "/staged-" + std::to_string(engine->NextStagedFile());
  const Status status = engine->env()->LinkFile(part.path, path);
  if (!status.ok()) return Status::IOError("cannot hard-link " + part.path + " into the engine's folder", status.ToString());
  unlink(path.c_str());
  return Status::OK();
}

/** To choose a file's level, RocksDB seeks to its first key in every level, deleted ranges included. This reads the same blocks. */
Status TrySeek(Engine* engine, const Part& part, const std::string& firstKey) {
  rocksdb::ReadOptions options;
  options.ignore_range_deletions = true;
  options.max_skippable_internal_keys = 1;
  const auto family = static_cast<int>(part.kind == kCommits ? kFamilyWrite : kFamilyDefault);
  const auto rows = NewCheckedIterator(engine->db(), options, engine->Family(family));
  rows->Seek(firstKey);
  return rows->status().IsIncomplete() ? Status::OK() : rows->status();
}

}  // namespace

Status CheckPart(Engine* engine, const Part& part, uint64_t bytes) {
  std::string firstKey;
  if (Status status = Verify(engine, part, &firstKey); !status.ok() || bytes <= engine->knobs().smallIngestBytes) return status;
  if (Status status = TryLink(engine, part); !status.ok()) return status;
  return TrySeek(engine, part, firstKey);
}

}  // namespace karst::ingest
