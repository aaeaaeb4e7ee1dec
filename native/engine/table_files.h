// The file system that RocksDB sees. It checks table files, counts their reads and bounds their descriptors, protects the live
// MANIFEST, and hides failures of the info log.
//
// RocksDB's own bound, max_open_files, closes table readers. Before 9.1 a cache-only Get of a key in a closed table returns an empty
// value, and before 8.7 a cache-only scan skips the rest of the level. So every reader stays open, and only descriptors are closed.
#pragma once
#include <rocksdb/env.h>
#include <rocksdb/file_system.h>
#include <sys/resource.h>

#include <atomic>
#include <memory>
#include <string>

#include "info_log_file.h"
#include "manifest_log.h"
#include "no_wait.h"
#include "plain_files.h"
#include "read_options.h"
#include "rocks_version.h"
#include "table_check.h"
#include "table_reads.h"
#include "with_descriptor.h"

namespace karst {

class TableFiles final : public rocksdb::FileSystemWrapper {
 public:
  /** For all engines without data keys. Never destroyed: RocksDB's threads may outlive static destructors. */
  static rocksdb::Env* Env() {
    static rocksdb::Env* const env = rocksdb::NewCompositeEnv(std::make_shared<TableFiles>(PlainFiles())).release();
    return env;
  }

  explicit TableFiles(const std::shared_ptr<rocksdb::FileSystem>& below) : FileSystemWrapper(below), heldMax_(OpenFilesMax() / kLimitShare) {}
  const char* Name() const override { return "karst.TableFiles"; }

  rocksdb::IOStatus NewRandomAccessFile(const std::string& path, const rocksdb::FileOptions& options,
                                        std::unique_ptr<rocksdb::FSRandomAccessFile>* file, rocksdb::IODebugContext* debug) override {
    if (NoWaitScope::Current() != nullptr) {
      return NoWaitScope::RunOrRefuse(NoWaitScope::Refusal::kTooCostly, [&] { return NewRandomAccessFile(path, options, file, debug); });
    }
    rocksdb::IOStatus status = OpenToRead(path, options, file);
    if (status.ok()) status = CheckTableProperties(*target(), path, **file);
    if (!status.ok()) return status;
    if (held_.fetch_add(1) < heldMax_) {
      *file = std::make_unique<HeldFile>(this, std::move(*file));
    } else {
      held_--;
      *file = std::make_unique<ReopenedFile>(this, path, options);
    }
    return status;
  }

  rocksdb::IOStatus NewWritableFile(const std::string& path, const rocksdb::FileOptions& options,
                                    std::unique_ptr<rocksdb::FSWritableFile>* file, rocksdb::IODebugContext* debug) override {
    const std::string name = path.substr(path.rfind('/') + 1);
    if (name == "LOG") {
      *file = std::make_unique<InfoLogFile>(path);
      return rocksdb::IOStatus::OK();
    }
    rocksdb::IOStatus status = WithDescriptor([&] { return target()->NewWritableFile(path, options, file, debug); });
    if (kRocksVersion >= 801 && status.ok() && name.starts_with("MANIFEST-")) *file = manifest::WithPortableBounds(std::move(*file));
    return status;
  }

  /** The base class creates the logger's file with NewWritableFile above. The wrapper would leave that to the default file system. */
  rocksdb::IOStatus NewLogger(const std::string& path, const rocksdb::IOOptions& options, std::shared_ptr<rocksdb::Logger>* logger,
                              rocksdb::IODebugContext* debug) override {
    return FileSystem::NewLogger(path, options, logger, debug);  // NOLINT(bugprone-parent-virtual-call)
  }

  /** Before 9.5, RocksDB takes the live MANIFEST for obsolete after it has failed to write a new one. */
  rocksdb::IOStatus DeleteFile(const std::string& path, const rocksdb::IOOptions& options, rocksdb::IODebugContext* debug) override {
    const size_t nameAt = path.rfind('/') + 1;
    if (kRocksVersion < 905 && path.compare(nameAt, 9, "MANIFEST-") == 0) {
      std::string current;
      rocksdb::IOStatus status = rocksdb::ReadFileToString(target(), path.substr(0, nameAt) + "CURRENT", &current);
      if (!status.ok() && !status.IsPathNotFound()) return status;
      if (current == path.substr(nameAt) + "\n") return rocksdb::IOStatus::IOError(path, "is named by CURRENT");
    }
    return target()->DeleteFile(path, options, debug);
  }

 private:
  /** Table files hold at most a quarter of the open-file limit. runtime/process/open-files.ts keeps connections out of that share. */
  static constexpr uint64_t kLimitShare = 4;

  static rocksdb::IOStatus NotCached() { return rocksdb::status_to_io_status(rocksdb::Status::Incomplete()); }

  class HeldFile final : public rocksdb::FSRandomAccessFileOwnerWrapper {
   public:
    HeldFile(TableFiles* files, std::unique_ptr<rocksdb::FSRandomAccessFile> file)
        : FSRandomAccessFileOwnerWrapper(std::move(file)), files_(files) {}
    ~HeldFile() override { files_->held_--; }

    rocksdb::IOStatus Read(uint64_t offset, size_t bytes, const rocksdb::IOOptions& options, rocksdb::Slice* result, char* scratch,
                           rocksdb::IODebugContext* debug) const override {
      if (CacheTierScope::IsActive()) return NotCached();
      rocksdb::IOStatus status = target()->Read(offset, bytes, options, result, scratch, debug);
      if (status.ok()) TableReads::Count(bytes);
      return status;
    }

    rocksdb::IOStatus MultiRead(rocksdb::FSReadRequest* requests, size_t count, const rocksdb::IOOptions& options,
                                rocksdb::IODebugContext* debug) override {
      // The base class calls Read above for each request. The wrapper would bypass it.
      return FSRandomAccessFile::MultiRead(requests, count, options, debug);  // NOLINT(bugprone-parent-virtual-call)
    }

   private:
    TableFiles* const files_;
  };

  /** Opens the file for each read. RocksDB deletes no file that still has a reader. */
  class ReopenedFile final : public rocksdb::FSRandomAccessFile {
   public:
    ReopenedFile(TableFiles* files, std::string path, const rocksdb::FileOptions& options)
        : files_(files), path_(std::move(path)), options_(options) {}

    rocksdb::IOStatus Read(uint64_t offset, size_t bytes, const rocksdb::IOOptions& options, rocksdb::Slice* result, char* scratch,
                           rocksdb::IODebugContext* debug) const override {
      if (CacheTierScope::IsActive()) return NotCached();
      return NoWaitScope::RunOrRefuse(NoWaitScope::Refusal::kTooCostly, [&] {
        TableReads::Count(bytes);
        std::unique_ptr<rocksdb::FSRandomAccessFile> file;
        const rocksdb::IOStatus status = files_->OpenToRead(path_, options_, &file);
        return status.ok() ? file->Read(offset, bytes, options, result, scratch, debug) : status;
      });
    }

   private:
    TableFiles* const files_;
    const std::string path_;
    const rocksdb::FileOptions options_;
  };

  static uint64_t OpenFilesMax() {
    rlimit limit{};
    return getrlimit(RLIMIT_NOFILE, &limit) == 0 ? limit.rlim_cur : RLIM_INFINITY;
  }

  rocksdb::IOStatus OpenToRead(const std::string& path, const rocksdb::FileOptions& options,
                               std::unique_ptr<rocksdb::FSRandomAccessFile>* file) {
    return WithDescriptor([&] { return target()->NewRandomAccessFile(path, options, file, nullptr); });
  }

  const uint64_t heldMax_;
  /** One count for the process, as the open-file limit is. */
  static inline std::atomic<uint64_t> held_{0};
};

}  // namespace karst
