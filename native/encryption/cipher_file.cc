#include "cipher_file.h"

#include <algorithm>
#include <cstring>
#include <string_view>

#include "../common/bytes.h"
#include "../common/crc32c.h"
#include "../engine/with_descriptor.h"

namespace karst {
namespace {

/** No table file and no MANIFEST can begin with these bytes. */
constexpr std::string_view kCipherMagic = "KARSTENC";
constexpr size_t kCipherKeyIdAt = 8;
constexpr size_t kCipherIvAt = 16;
constexpr size_t kCipherFormatAt = 32;
constexpr size_t kCipherCrcAt = 36;
constexpr uint32_t kCipherFormat = 1;
/** Larger appends are encrypted in pieces, which stay in the processor's cache. */
constexpr size_t kCipherPieceBytes = size_t{256} << 10U;

rocksdb::IOStatus CipherFailure() { return rocksdb::IOStatus::IOError("OpenSSL failed to run AES"); }

rocksdb::IOStatus ReadCipherHeader(const rocksdb::FSRandomAccessFile& file, CipherHeader* header) {
  std::array<char, kCipherHeaderBytes> scratch{};
  rocksdb::Slice found;
  *header = {};
  rocksdb::IOStatus status = file.Read(0, scratch.size(), {}, &found, scratch.data(), nullptr);
  if (!status.ok() || found.size() < kCipherHeaderBytes || !found.starts_with(kCipherMagic)) return status;
  const char* at = found.data();
  const bool isIntact = Load<uint32_t>(at + kCipherCrcAt) == Crc32c(at, kCipherCrcAt) &&
                        Load<uint32_t>(at + kCipherFormatAt) == kCipherFormat;
  header->state = isIntact ? CipherHeader::kIntact : CipherHeader::kDamaged;
  header->keyId = Load<uint64_t>(at + kCipherKeyIdAt);
  std::memcpy(header->iv.data(), at + kCipherIvAt, kIvBytes);
  return status;
}

std::string CipherHeaderOf(const Keystream& stream) {
  std::string header(kCipherMagic);
  header.resize(kCipherHeaderBytes);
  Store<uint64_t>(&header[kCipherKeyIdAt], stream.keyId());
  std::memcpy(&header[kCipherIvAt], stream.iv.data(), kIvBytes);
  Store<uint32_t>(&header[kCipherFormatAt], kCipherFormat);
  Store<uint32_t>(&header[kCipherCrcAt], Crc32c(header.data(), kCipherCrcAt));
  return header;
}

}  // namespace

rocksdb::IOStatus CipherHeader::Read(rocksdb::FileSystem& system, const std::string& path, CipherHeader* header) {
  std::unique_ptr<rocksdb::FSRandomAccessFile> file;
  const rocksdb::IOStatus status = WithDescriptor([&] { return system.NewRandomAccessFile(path, {}, &file, nullptr); });
  return status.ok() ? ReadCipherHeader(*file, header) : status;
}

rocksdb::IOStatus CipherInput::Open(rocksdb::FileSystem& system, const KeyRing& keys, const std::string& path,
                                    const rocksdb::FileOptions& options, std::shared_ptr<CipherInput>* input) {
  auto opened = std::make_shared<CipherInput>();
  CipherHeader header;
  rocksdb::IOStatus status = system.NewRandomAccessFile(path, options, &opened->file_, nullptr);
  if (status.ok()) status = ReadCipherHeader(*opened->file_, &header);
  if (!status.ok()) return status;
  if (header.state == CipherHeader::kDamaged) return rocksdb::IOStatus::Corruption("the encryption header is damaged", path);
  if (header.state == CipherHeader::kIntact) {
    opened->stream_ = {keys.Find(header.keyId), header.iv};
    if (opened->stream_.key == nullptr) return rocksdb::IOStatus::IOError(MissingKeyText(header.keyId, path));
  }
  *input = std::move(opened);
  return status;
}

rocksdb::IOStatus CipherInput::Read(uint64_t offset, size_t bytes, rocksdb::Slice* result, char* scratch) const {
  // The engine maps no files, so the result is in `scratch`.
  rocksdb::IOStatus status = file_->Read(offset + headerBytes(), bytes, {}, result, scratch, nullptr);
  if (status.ok() && !stream_.Apply(offset, scratch, result->size())) return CipherFailure();
  return status;
}

rocksdb::IOStatus CipherOutput::Append(const rocksdb::Slice& data) {
  for (size_t at = 0; at < data.size() && failure_.ok(); at += kCipherPieceBytes) {
    const size_t count = std::min(data.size() - at, kCipherPieceBytes);
    buffer_.clear();
    if (bytes_ == 0 && stream_.key != nullptr) buffer_ = CipherHeaderOf(stream_);
    buffer_.append(data.data() + at, count);
    const bool isEncrypted = stream_.Apply(bytes_, &buffer_[buffer_.size() - count], count);
    failure_ = isEncrypted ? file_->Append(buffer_, {}, nullptr) : CipherFailure();
    if (failure_.ok()) bytes_ += count;
  }
  return failure_;
}

}  // namespace karst
