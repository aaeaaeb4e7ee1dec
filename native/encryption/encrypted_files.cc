#include "encrypted_files.h"

#include <sys/stat.h>

#include <cerrno>
#include <utility>

#include "../engine/with_descriptor.h"
#include "open_files.h"

namespace karst {
namespace {

/**
 * CURRENT, IDENTITY and OPTIONS are written as `.dbtmp` files and hold no data, and the write-ahead log stays empty. They remain
 * plaintext, so that they never keep a key in use.
 */
bool HoldsNoData(const rocksdb::Slice& path) { return path.ends_with(".dbtmp") || path.ends_with(".log"); }

class SequentialCipherFile final : public rocksdb::FSSequentialFile {
 public:
  explicit SequentialCipherFile(std::shared_ptr<CipherInput> input) : input_(std::move(input)) {}
  rocksdb::IOStatus Read(size_t bytes, const rocksdb::IOOptions& /*options*/, rocksdb::Slice* result, char* scratch,
                         rocksdb::IODebugContext* /*debug*/) override {
    rocksdb::IOStatus status = input_->Read(offset_, bytes, result, scratch);
    if (status.ok()) offset_ += result->size();
    return status;
  }
  rocksdb::IOStatus Skip(uint64_t bytes) override {
    offset_ += bytes;
    return rocksdb::IOStatus::OK();
  }

 private:
  const std::shared_ptr<CipherInput> input_;
  uint64_t offset_ = 0;
};

class SyncOnlyFile final : public rocksdb::FSWritableFileOwnerWrapper {
 public:
  using FSWritableFileOwnerWrapper::FSWritableFileOwnerWrapper;
  rocksdb::IOStatus Append(const rocksdb::Slice& /*data*/, const rocksdb::IOOptions& /*options*/, rocksdb::IODebugContext* /*debug*/) override {
    return rocksdb::IOStatus::NotSupported("an encrypted file cannot be continued");
  }
  rocksdb::IOStatus Append(const rocksdb::Slice& data, const rocksdb::IOOptions& options, const rocksdb::DataVerificationInfo& /*check*/,
                           rocksdb::IODebugContext* debug) override {
    return Append(data, options, debug);
  }
};

/** Whether the name is one of the engine's data files. `ingest/` has only those, whose names begin with a number. */
bool IsDataFile(const std::string& prefix, const rocksdb::Slice& name) {
  const bool isNumbered = !name.empty() && name[0] >= '0' && name[0] <= '9';
  if (!prefix.empty()) return isNumbered;
  return (isNumbered && name.ends_with(".sst")) || name.starts_with("MANIFEST-") || name.starts_with("staged-");
}

}  // namespace

rocksdb::IOStatus EncryptedFiles::NewSequentialFile(const std::string& path, const rocksdb::FileOptions& options,
                                                    std::unique_ptr<rocksdb::FSSequentialFile>* file, rocksdb::IODebugContext* /*debug*/) {
  std::shared_ptr<CipherInput> input;
  IOStatus status = CipherInput::Open(*target(), *keys_, path, options, &input);
  if (status.ok()) *file = std::make_unique<SequentialCipherFile>(std::move(input));
  return status;
}

rocksdb::IOStatus EncryptedFiles::NewRandomAccessFile(const std::string& path, const rocksdb::FileOptions& options,
                                                      std::unique_ptr<rocksdb::FSRandomAccessFile>* file,
                                                      rocksdb::IODebugContext* /*debug*/) {
  const std::shared_lock<std::shared_mutex> lock(replaceMutex_);
  std::shared_ptr<CipherInput> input;
  IOStatus status = CipherInput::Open(*target(), *keys_, path, options, &input);
  if (status.ok()) *file = std::make_unique<Reader>(this, path, std::move(input));
  return status;
}

rocksdb::IOStatus EncryptedFiles::NewWritableFile(const std::string& path, const rocksdb::FileOptions& options,
                                                  std::unique_ptr<rocksdb::FSWritableFile>* file, rocksdb::IODebugContext* debug) {
  if (HoldsNoData(path)) return target()->NewWritableFile(path, options, file, debug);
  auto writer = std::make_unique<Writer>(this, path, options);
  std::unique_ptr<rocksdb::FSWritableFile> created;
  IOStatus status = target()->NewWritableFile(path, options, &created, debug);
  if (status.ok()) status = writer->Start(std::move(created));
  if (status.ok()) *file = std::move(writer);
  return status;
}

rocksdb::IOStatus EncryptedFiles::ReopenWritableFile(const std::string& path, const rocksdb::FileOptions& options,
                                                     std::unique_ptr<rocksdb::FSWritableFile>* file, rocksdb::IODebugContext* debug) {
  IOStatus status = target()->ReopenWritableFile(path, options, file, debug);
  if (status.ok() && !HoldsNoData(path)) *file = std::make_unique<SyncOnlyFile>(std::move(*file));
  return status;
}

rocksdb::IOStatus EncryptedFiles::GetFileSize(const std::string& path, const rocksdb::IOOptions& options, uint64_t* bytes,
                                              rocksdb::IODebugContext* debug) {
  const std::shared_lock<std::shared_mutex> lock(replaceMutex_);
  IOStatus status = target()->GetFileSize(path, options, bytes, debug);
  if (!status.ok() || *bytes < kCipherHeaderBytes) return status;
  CipherHeader header;
  status = CipherHeader::Read(*target(), path, &header);
  *bytes -= header.bytes();
  return status;
}

rocksdb::IOStatus EncryptedFiles::DeleteFile(const std::string& path, const rocksdb::IOOptions& options, rocksdb::IODebugContext* debug) {
  const std::shared_lock<std::shared_mutex> lock(replaceMutex_);
  return target()->DeleteFile(path, options, debug);
}

rocksdb::IOStatus EncryptedFiles::LinkFile(const std::string& from, const std::string& to, const rocksdb::IOOptions& options,
                                           rocksdb::IODebugContext* debug) {
  const std::lock_guard<std::mutex> lock(linkMutex_);
  return target()->LinkFile(from, to, options, debug);
}

rocksdb::IOStatus EncryptedFiles::SyncFolder(const std::string& folder) {
  std::unique_ptr<rocksdb::FSDirectory> directory;
  const IOStatus status = WithDescriptor([&] { return target()->NewDirectory(folder, {}, &directory, nullptr); });
  return status.ok() ? directory->Fsync({}, nullptr) : status;
}

rocksdb::IOStatus EncryptedFiles::List(const std::string& folder, std::vector<Listed>* files) {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    for (const auto& [name, writer] : writers_) {
      if (writer->stream_.key != nullptr) files->push_back({name, 0, {CipherHeader::kIntact, writer->stream_.keyId(), {}}});
    }
  }
  const std::lock_guard<std::mutex> lock(linkMutex_);
  const IOStatus status = ListFolder(folder, "", files);
  return status.ok() ? ListFolder(folder + "/ingest", "ingest/", files) : status;
}

rocksdb::IOStatus EncryptedFiles::ListFolder(const std::string& folder, const std::string& prefix, std::vector<Listed>* files) {
  std::vector<std::string> names;
  struct stat info {};
  if (stat(folder.c_str(), &info) != 0 && errno == ENOENT) return IOStatus::OK();
  if (IOStatus status = WithDescriptor([&] { return target()->GetChildren(folder, {}, &names, nullptr); }); !status.ok()) return status;
  const std::string inFolder = folder + "/";
  for (const std::string& name : names) {
    const std::string path = inFolder + name;
    if (!IsDataFile(prefix, name)) continue;
    const bool isThere = stat(path.c_str(), &info) == 0;
    if (!isThere && errno != ENOENT) return IOStatus::IOError("cannot read the size of", path);
    if (!isThere || !S_ISREG(info.st_mode) || info.st_size == 0) continue;
    Listed file{prefix + name, static_cast<uint64_t>(info.st_size), {}};
    IOStatus status = CipherHeader::Read(*target(), path, &file.header);
    if (status.ok()) files->push_back(std::move(file));
    else if (!status.IsPathNotFound()) return status;
  }
  // A file that was missing above must not come back after a crash.
  return SyncFolder(folder);
}

}  // namespace karst
