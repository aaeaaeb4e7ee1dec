// One file that may be encrypted: a header with the key id and the IV, and then AES-CTR of its contents (LAYOUT.md).
// Offsets and sizes are those of the contents.
#pragma once
#include <rocksdb/file_system.h>

#include <cstdint>
#include <memory>
#include <string>

#include "key_ring.h"

namespace karst {

constexpr size_t kCipherHeaderBytes = 40;

struct CipherHeader {
  /** A file that does not begin with the magic is plaintext. */
  enum State : uint8_t { kAbsent, kIntact, kDamaged };
  State state = kAbsent;
  uint64_t keyId = kPlaintextKey;
  Iv iv{};

  uint64_t bytes() const { return state == kAbsent ? 0 : kCipherHeaderBytes; }
  static rocksdb::IOStatus Read(rocksdb::FileSystem& system, const std::string& path, CipherHeader* header);
};

class CipherInput {
 public:
  /** @returns Corruption for a damaged header. A missing key is an IOError, so that it never counts as damage. */
  static rocksdb::IOStatus Open(rocksdb::FileSystem& system, const KeyRing& keys, const std::string& path,
                                const rocksdb::FileOptions& options, std::shared_ptr<CipherInput>* input);

  rocksdb::IOStatus Read(uint64_t offset, size_t bytes, rocksdb::Slice* result, char* scratch) const;
  rocksdb::FSRandomAccessFile& file() const { return *file_; }
  uint64_t headerBytes() const { return stream_.key == nullptr ? 0 : kCipherHeaderBytes; }

 private:
  std::unique_ptr<rocksdb::FSRandomAccessFile> file_;
  Keystream stream_;
};

/** Append-only, so each position of its keystream is used once. After a failed write, all further writes fail. */
class CipherOutput {
 public:
  CipherOutput() = default;
  CipherOutput(std::unique_ptr<rocksdb::FSWritableFile> file, Keystream stream) : file_(std::move(file)), stream_(std::move(stream)) {}

  /** The first call also writes the header, so that creating a file needs no space. */
  rocksdb::IOStatus Append(const rocksdb::Slice& data);
  void Fail(const rocksdb::IOStatus& status) { failure_ = status; }
  const rocksdb::IOStatus& failure() const { return failure_; }
  rocksdb::FSWritableFile& file() const { return *file_; }
  const Keystream& stream() const { return stream_; }
  uint64_t bytes() const { return bytes_; }
  uint64_t headerBytes() const { return stream_.key == nullptr ? 0 : kCipherHeaderBytes; }

 private:
  std::unique_ptr<rocksdb::FSWritableFile> file_;
  Keystream stream_;
  uint64_t bytes_ = 0;
  std::string buffer_;
  rocksdb::IOStatus failure_;
};

}  // namespace karst
