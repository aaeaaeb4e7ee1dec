// RocksDB's info log as a file whose operations never fail.
//
// RocksDB's logger ignores a failed write and then writes again, which fails an assertion in WritableFileWriter. Its rolling logger
// also asserts that a new file could be created. Debian's build keeps assertions, so a full disk would abort the process.
#pragma once
#include <fcntl.h>
#include <rocksdb/file_system.h>
#include <unistd.h>

#include <cstdint>
#include <string>
#include <utility>

namespace karst {

/** Drops the lines that the disk does not take. If the file cannot be created, each later write tries again. */
class InfoLogFile final : public rocksdb::FSWritableFile {
 public:
  explicit InfoLogFile(std::string path) : path_(std::move(path)) { Open(); }
  InfoLogFile(const InfoLogFile&) = delete;
  InfoLogFile& operator=(const InfoLogFile&) = delete;
  ~InfoLogFile() override {
    if (fd_ >= 0) close(fd_);
  }

  using FSWritableFile::Append;
  rocksdb::IOStatus Append(const rocksdb::Slice& data, const rocksdb::IOOptions&, rocksdb::IODebugContext*) override {
    if (fd_ < 0) Open();
    if (fd_ >= 0) {
      const ssize_t written = write(fd_, data.data(), data.size());
      if (written > 0) size_ += static_cast<uint64_t>(written);
    }
    return rocksdb::IOStatus::OK();
  }
  rocksdb::IOStatus Flush(const rocksdb::IOOptions&, rocksdb::IODebugContext*) override { return rocksdb::IOStatus::OK(); }
  rocksdb::IOStatus Sync(const rocksdb::IOOptions&, rocksdb::IODebugContext*) override { return rocksdb::IOStatus::OK(); }
  rocksdb::IOStatus Close(const rocksdb::IOOptions&, rocksdb::IODebugContext*) override { return rocksdb::IOStatus::OK(); }
  uint64_t GetFileSize(const rocksdb::IOOptions&, rocksdb::IODebugContext*) override { return size_; }

 private:
  void Open() { fd_ = open(path_.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644); }

  const std::string path_;
  int fd_ = -1;
  uint64_t size_ = 0;
};

}  // namespace karst
