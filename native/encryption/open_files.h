// The files that EncryptedFiles hands to RocksDB. They are registered while they are open, so that a rewrite can switch them to a copy.
#pragma once
#include <atomic>
#include <memory>
#include <mutex>
#include <string>
#include <utility>

#include "encrypted_files.h"

namespace karst {

inline std::string FileNameOf(const std::string& path) { return path.substr(path.rfind('/') + 1); }

class EncryptedFiles::Reader final : public rocksdb::FSRandomAccessFile {
 public:
  Reader(EncryptedFiles* files, const std::string& path, std::shared_ptr<CipherInput> input) : files_(files), input_(std::move(input)) {
    const std::lock_guard<std::mutex> lock(files_->mutex_);
    entry_ = files_->readers_.emplace(FileNameOf(path), this);
  }
  Reader(const Reader&) = delete;
  Reader& operator=(const Reader&) = delete;
  ~Reader() override {
    const std::lock_guard<std::mutex> lock(files_->mutex_);
    files_->readers_.erase(entry_);
  }

  void SwitchTo(const std::shared_ptr<CipherInput>& input) { input_.store(input); }

  IOStatus Read(uint64_t offset, size_t bytes, const rocksdb::IOOptions& /*options*/, rocksdb::Slice* result, char* scratch,
                rocksdb::IODebugContext* /*debug*/) const override {
    return input_.load()->Read(offset, bytes, result, scratch);
  }
  IOStatus Prefetch(uint64_t offset, size_t bytes, const rocksdb::IOOptions& options, rocksdb::IODebugContext* debug) override {
    const auto input = input_.load();
    return input->file().Prefetch(offset + input->headerBytes(), bytes, options, debug);
  }
  void Hint(AccessPattern pattern) override { input_.load()->file().Hint(pattern); }

 private:
  EncryptedFiles* const files_;
  std::atomic<std::shared_ptr<CipherInput>> input_;
  std::multimap<std::string, Reader*>::iterator entry_;
};

class EncryptedFiles::Writer final : public rocksdb::FSWritableFile {
 public:
  Writer(EncryptedFiles* files, const std::string& path, const rocksdb::FileOptions& options) : FSWritableFile(options), files_(files) {
    // The key is chosen under the lock, so that List sees every writer whose key is no longer current.
    const std::lock_guard<std::mutex> lock(files_->mutex_);
    hasKeystream_ = files_->keys_->NewKeystream(&stream_);
    entry_ = files_->writers_.emplace(FileNameOf(path), this);
  }
  Writer(const Writer&) = delete;
  Writer& operator=(const Writer&) = delete;
  ~Writer() override {
    const std::lock_guard<std::mutex> lock(files_->mutex_);
    files_->writers_.erase(entry_);
  }

  IOStatus Start(std::unique_ptr<rocksdb::FSWritableFile> file) {
    const std::lock_guard<std::mutex> lock(mutex_);
    output_ = CipherOutput(std::move(file), stream_);
    isOpen_ = true;
    if (!hasKeystream_) return IOStatus::IOError("OpenSSL has no random numbers");
    return IOStatus::OK();
  }

  using FSWritableFile::Append;
  IOStatus Append(const rocksdb::Slice& data, const rocksdb::IOOptions& /*options*/, rocksdb::IODebugContext* /*debug*/) override {
    const std::lock_guard<std::mutex> lock(mutex_);
    return output_.Append(data);
  }
  IOStatus Flush(const rocksdb::IOOptions& options, rocksdb::IODebugContext* debug) override {
    const std::lock_guard<std::mutex> lock(mutex_);
    return output_.file().Flush(options, debug);
  }
  IOStatus Sync(const rocksdb::IOOptions& options, rocksdb::IODebugContext* debug) override {
    const std::lock_guard<std::mutex> lock(mutex_);
    return isNameLost_ ? output_.failure() : output_.file().Sync(options, debug);
  }
  IOStatus Fsync(const rocksdb::IOOptions& options, rocksdb::IODebugContext* debug) override {
    const std::lock_guard<std::mutex> lock(mutex_);
    return isNameLost_ ? output_.failure() : output_.file().Fsync(options, debug);
  }
  IOStatus RangeSync(uint64_t offset, uint64_t bytes, const rocksdb::IOOptions& options, rocksdb::IODebugContext* debug) override {
    const std::lock_guard<std::mutex> lock(mutex_);
    return output_.file().RangeSync(offset, bytes, options, debug);
  }
  IOStatus Close(const rocksdb::IOOptions& options, rocksdb::IODebugContext* debug) override {
    const std::lock_guard<std::mutex> lock(mutex_);
    isOpen_ = false;
    return output_.file().Close(options, debug);
  }
  uint64_t GetFileSize(const rocksdb::IOOptions& /*options*/, rocksdb::IODebugContext* /*debug*/) override {
    const std::lock_guard<std::mutex> lock(mutex_);
    return output_.bytes();
  }
  /** The MANIFEST reserves its space ahead, which lets it survive a full disk for a while. */
  void PrepareWrite(size_t offset, size_t bytes, const rocksdb::IOOptions& options, rocksdb::IODebugContext* debug) override {
    const std::lock_guard<std::mutex> lock(mutex_);
    output_.file().SetPreallocationBlockSize(preallocation_block_size());
    output_.file().PrepareWrite(offset, bytes + output_.headerBytes(), options, debug);
  }

 private:
  friend class EncryptedFiles;
  EncryptedFiles* const files_;
  /** Guarded by the mutex of `files_`. */
  Keystream stream_;
  bool hasKeystream_ = false;
  std::multimap<std::string, Writer*>::iterator entry_;
  std::mutex mutex_;
  CipherOutput output_;
  bool isOpen_ = false;
  /** A copy has taken the file's name, and the folder could not be synced. */
  bool isNameLost_ = false;
};

}  // namespace karst
