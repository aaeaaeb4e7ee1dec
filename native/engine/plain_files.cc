#include "plain_files.h"

#include <fcntl.h>
#include <sys/uio.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <string>
#include <system_error>
#include <utility>

#include "no_wait.h"
#include "table_reads.h"

namespace karst {
namespace {

/** It leaves `errno` as it is, for WithDescriptor. */
rocksdb::IOStatus PlainFileError(const char* action, const std::string& path) {
  const int error = errno;
  const std::string what = std::string(action) + ": " + path;
  const std::string why = std::generic_category().message(error);
  rocksdb::IOStatus status = error == ENOENT ? rocksdb::IOStatus::PathNotFound(what, why) : rocksdb::IOStatus::IOError(what, why);
  errno = error;
  return status;
}  // NOLINT(clang-analyzer-cplusplus.NewDeleteLeaks): the returned status owns its message

/** In place of RocksDB's own file, which does not expose its descriptor. */
class PlainFile final : public rocksdb::FSRandomAccessFile {
 public:
  using IOStatus = rocksdb::IOStatus;

  PlainFile(int descriptor, std::string path) : descriptor_(descriptor), path_(std::move(path)) {}
  PlainFile(const PlainFile&) = delete;
  PlainFile& operator=(const PlainFile&) = delete;
  ~PlainFile() override { close(descriptor_); }

  IOStatus Read(uint64_t offset, size_t bytes, const rocksdb::IOOptions& /*options*/, rocksdb::Slice* result, char* scratch,
                rocksdb::IODebugContext* /*debug*/) const override {
    using Refusal = NoWaitScope::Refusal;
    *result = {scratch, 0};
    const auto readWaiting = [&] { return ReadWaiting(offset, bytes, result, scratch); };
    NoWaitScope* scope = NoWaitScope::Current();
    const FileRange range{this, offset, bytes};
    if (scope == nullptr || scope->IsAwaited(range)) return readWaiting();
    if (!scope->Allows(range)) return scope->Refuse(Refusal::kTooCostly);
    if (scope->IsStarted(range)) return scope->Refuse(Refusal::kMiss);
    if (ReadResident(range, scratch)) {
      scope->CountBlock();
      *result = {scratch, bytes};
      return IOStatus::OK();
    }
    if (lacksNoWait_.load(std::memory_order_relaxed)) return NoWaitScope::RunOrRefuse(Refusal::kUnsupported, readWaiting);
    TableReads::misses.fetch_add(1, std::memory_order_relaxed);
    if (!scope->isOnLoop()) {
      // Not every kernel starts the disk's read after a miss.
      Advise(offset, bytes, POSIX_FADV_WILLNEED);
      scope->AddStarted(range);
    }
    return scope->Refuse(Refusal::kMiss);
  }

  IOStatus Prefetch(uint64_t offset, size_t bytes, const rocksdb::IOOptions& /*options*/, rocksdb::IODebugContext* /*debug*/) override {
    const NoWaitScope* scope = NoWaitScope::Current();
    if (scope != nullptr && scope->isOnLoop()) return IOStatus::OK();
    return readahead(descriptor_, static_cast<off64_t>(offset), bytes) == 0 ? IOStatus::OK() : PlainFileError("While prefetching", path_);
  }

  void Hint(AccessPattern pattern) override {
    if (pattern == kNormal) Advise(0, 0, POSIX_FADV_NORMAL);
    else if (pattern == kRandom) Advise(0, 0, POSIX_FADV_RANDOM);
    else if (pattern == kSequential) Advise(0, 0, POSIX_FADV_SEQUENTIAL);
  }

 private:
  /**
   * @returns false unless the page cache had every byte. A short read proves nothing: Linux 5.9 and 5.10 can return 0 before the end
   * of the file. The read that waits finds out about the end of the file and about errors.
   */
  bool ReadResident(const FileRange& range, char* scratch) const {
    if (lacksNoWait_.load(std::memory_order_relaxed)) return false;
    const iovec buffer{scratch, range.bytes};
    const ssize_t count = preadv2(descriptor_, &buffer, 1, static_cast<off_t>(range.offset), RWF_NOWAIT);
    const bool isUnsupported = count < 0 && (errno == EOPNOTSUPP || errno == ENOSYS || errno == EINVAL || errno == EPERM);
    if (isUnsupported && !lacksNoWait_.exchange(true)) TableReads::filesWithoutNoWait.fetch_add(1, std::memory_order_relaxed);
    return std::cmp_equal(count, range.bytes);
  }

  IOStatus ReadWaiting(uint64_t offset, size_t bytes, rocksdb::Slice* result, char* scratch) const {
    size_t done = 0;
    while (done < bytes) {
      const ssize_t count = pread(descriptor_, scratch + done, bytes - done, static_cast<off_t>(offset + done));
      if (count == 0) break;
      if (count > 0) done += static_cast<size_t>(count);
      else if (errno != EINTR) return PlainFileError("While pread", path_);
    }
    *result = {scratch, done};
    return IOStatus::OK();
  }

  void Advise(uint64_t offset, size_t bytes, int advice) const {
    posix_fadvise(descriptor_, static_cast<off_t>(offset), static_cast<off_t>(bytes), advice);
  }

  const int descriptor_;
  const std::string path_;
  mutable std::atomic<bool> lacksNoWait_{false};
};

class PlainFileSystem final : public rocksdb::FileSystemWrapper {
 public:
  PlainFileSystem() : FileSystemWrapper(rocksdb::FileSystem::Default()) {}
  const char* Name() const override { return "karst.PlainFiles"; }

  /** The engine uses neither direct I/O nor mapped files, so no option applies. */
  rocksdb::IOStatus NewRandomAccessFile(const std::string& path, const rocksdb::FileOptions& /*options*/,
                                        std::unique_ptr<rocksdb::FSRandomAccessFile>* file, rocksdb::IODebugContext* /*debug*/) override {
    int descriptor = -1;
    do {
      descriptor = open(path.c_str(), O_RDONLY | O_CLOEXEC);
    } while (descriptor < 0 && errno == EINTR);
    if (descriptor < 0) return PlainFileError("While open a file for random read", path);
    *file = std::make_unique<PlainFile>(descriptor, path);
    return rocksdb::IOStatus::OK();
  }
};

}  // namespace

std::shared_ptr<rocksdb::FileSystem> PlainFiles() { return std::make_shared<PlainFileSystem>(); }

}  // namespace karst
