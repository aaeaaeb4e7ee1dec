// Re-encrypts a file of the engine without a compaction: its contents are copied under the current key, and the copy takes its name.
// Both files have the same contents, so a crash may leave either.
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "../engine/with_descriptor.h"
#include "encrypted_files.h"
#include "open_files.h"

namespace karst {
namespace {

constexpr uint64_t kRewritePieceBytes = uint64_t{256} << 10U;
/** The engine deletes a leftover of this name when it opens, and numbers its other staged files from 1. */
constexpr const char* kRewriteName = "/staged-0";

std::string FolderOfFile(const std::string& path) { return path.substr(0, path.rfind('/')); }

}  // namespace

void EncryptedFiles::AbandonRewrite() {
  if (const auto copy = std::move(copy_); copy != nullptr) unlink(copy->temporary.c_str());
}

rocksdb::IOStatus EncryptedFiles::Rewrite(const std::string& path, uint64_t bytesMax, Progress* progress) {
  if (copy_ != nullptr && copy_->path != path) AbandonRewrite();
  IOStatus status = copy_ == nullptr ? BeginCopy(path) : IOStatus::OK();
  if (status.ok()) {
    const uint64_t before = copy_->to.bytes();
    status = CopySome(bytesMax, &progress->isFinished);
    progress->bytes = copy_->to.bytes() - before;
  }
  // Syncing each step keeps a large file from delaying the Raft log's syncs at its end.
  if (status.ok()) status = copy_->to.file().Sync({}, nullptr);
  if (status.ok() && progress->isFinished) status = Replace();
  if (!status.ok() || progress->isFinished) AbandonRewrite();
  if (!status.IsPathNotFound() && !status.IsBusy()) return status;
  progress->isFinished = true;
  return IOStatus::OK();
}

rocksdb::IOStatus EncryptedFiles::BeginCopy(const std::string& path) {
  copy_ = std::make_unique<Copy>(Copy{path, FolderOfFile(path) + kRewriteName, nullptr, {}});
  IOStatus status = WithDescriptor([&] { return CipherInput::Open(*target(), *keys_, path, {}, &copy_->from); });
  if (!status.ok()) return status;
  if (rocksdb::Slice(path).ends_with(".sst")) {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (writers_.count(FileNameOf(path)) > 0) return IOStatus::Busy();
  }
  Keystream stream;
  if (!keys_->NewKeystream(&stream)) return IOStatus::IOError("OpenSSL has no random numbers");
  std::unique_ptr<rocksdb::FSWritableFile> file;
  status = WithDescriptor([&] { return target()->NewWritableFile(copy_->temporary, {}, &file, nullptr); });
  copy_->to = CipherOutput(std::move(file), std::move(stream));
  return status;
}

rocksdb::IOStatus EncryptedFiles::CopySome(uint64_t bytesMax, bool* isAtEnd) {
  std::string scratch(kRewritePieceBytes, '\0');
  *isAtEnd = false;
  for (uint64_t left = bytesMax; left > 0 && !*isAtEnd;) {
    const uint64_t wanted = std::min(left, kRewritePieceBytes);
    rocksdb::Slice piece;
    IOStatus status = copy_->from->Read(copy_->to.bytes(), wanted, &piece, scratch.data());
    if (status.ok()) status = copy_->to.Append(piece);
    if (!status.ok()) return status;
    left -= piece.size();
    *isAtEnd = piece.size() < wanted;
  }
  return IOStatus::OK();
}

rocksdb::IOStatus EncryptedFiles::Replace() {
  std::shared_ptr<CipherInput> input;
  IOStatus status = WithDescriptor([&] { return CipherInput::Open(*target(), *keys_, copy_->temporary, {}, &input); });
  if (!status.ok()) return status;
  const std::string name = FileNameOf(copy_->path);
  const std::lock_guard<std::shared_mutex> replacing(replaceMutex_);
  const std::lock_guard<std::mutex> lock(mutex_);
  // RocksDB may have deleted the file meanwhile, and it must stay deleted.
  if (access(copy_->path.c_str(), F_OK) != 0) return IOStatus::PathNotFound();
  if (const auto writer = writers_.find(name); writer != writers_.end()) return ReplaceWritten(*writer->second);
  // A MANIFEST whose writer has closed it since the last read may have grown. RocksDB has moved on to another one.
  uint64_t bytes = 0;
  status = target()->GetFileSize(copy_->path, {}, &bytes, nullptr);
  if (status.ok() && bytes != copy_->from->headerBytes() + copy_->to.bytes()) return IOStatus::Busy();
  if (status.ok()) status = target()->RenameFile(copy_->temporary, copy_->path, {}, nullptr);
  if (!status.ok()) return status;
  const auto [first, end] = readers_.equal_range(name);
  for (auto reader = first; reader != end; ++reader) reader->second->SwitchTo(input);
  return status;
}

/** RocksDB keeps appending to its MANIFEST. It waits here, and continues in the copy. */
rocksdb::IOStatus EncryptedFiles::ReplaceWritten(Writer& writer) {
  const std::lock_guard<std::mutex> lock(writer.mutex_);
  if (!writer.isOpen_ || !writer.output_.failure().ok()) return IOStatus::Busy();
  bool isAtEnd = false;
  IOStatus status = CopySome(UINT64_MAX, &isAtEnd);
  if (status.ok() && copy_->to.bytes() != writer.output_.bytes()) return IOStatus::Busy();
  if (status.ok()) status = copy_->to.file().Sync({}, nullptr);
  if (status.ok()) status = target()->RenameFile(copy_->temporary, copy_->path, {}, nullptr);
  if (!status.ok()) return status;
  std::swap(writer.output_, copy_->to);
  writer.stream_ = writer.output_.stream();
  // Until the new name is durable, a crash would bring back the old file without the later records.
  status = SyncFolder(FolderOfFile(copy_->path));
  writer.isNameLost_ = !status.ok();
  if (!status.ok()) writer.output_.Fail(status);
  return status;
}

}  // namespace karst
