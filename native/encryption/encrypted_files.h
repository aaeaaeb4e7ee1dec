// The file system under an engine that has data keys. It encrypts new files with the current key, reads each file as its header says,
// and can replace a file by a copy under the current key while RocksDB has it open.
//
// RocksDB's own NewEncryptedFS writes a second header into a file that is ingested by hard link, and aborts on a plaintext file.
#pragma once
#include <rocksdb/file_system.h>

#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <shared_mutex>
#include <string>
#include <vector>

#include "../engine/plain_files.h"
#include "cipher_file.h"
#include "key_ring.h"

namespace karst {

class EncryptedFiles final : public rocksdb::FileSystemWrapper {
 public:
  EncryptedFiles() : FileSystemWrapper(PlainFiles()) {}
  const char* Name() const override { return "karst.EncryptedFiles"; }
  const std::shared_ptr<KeyRing>& keys() const { return keys_; }

  using IOStatus = rocksdb::IOStatus;
  IOStatus NewSequentialFile(const std::string& path, const rocksdb::FileOptions& options, std::unique_ptr<rocksdb::FSSequentialFile>* file,
                             rocksdb::IODebugContext* debug) override;
  IOStatus NewRandomAccessFile(const std::string& path, const rocksdb::FileOptions& options,
                               std::unique_ptr<rocksdb::FSRandomAccessFile>* file, rocksdb::IODebugContext* debug) override;
  IOStatus NewWritableFile(const std::string& path, const rocksdb::FileOptions& options, std::unique_ptr<rocksdb::FSWritableFile>* file,
                           rocksdb::IODebugContext* debug) override;
  /** An ingest reopens its files only to sync them. Appending to a reopened file fails. */
  IOStatus ReopenWritableFile(const std::string& path, const rocksdb::FileOptions& options, std::unique_ptr<rocksdb::FSWritableFile>* file,
                              rocksdb::IODebugContext* debug) override;
  /** Both would use a position of a keystream twice. The engine's options need neither. */
  IOStatus ReuseWritableFile(const std::string& path, const std::string& /*oldPath*/, const rocksdb::FileOptions& /*options*/,
                             std::unique_ptr<rocksdb::FSWritableFile>* /*file*/, rocksdb::IODebugContext* /*debug*/) override {
    return IOStatus::NotSupported("an encrypted file cannot be reused", path);
  }
  IOStatus NewRandomRWFile(const std::string& path, const rocksdb::FileOptions& /*options*/,
                           std::unique_ptr<rocksdb::FSRandomRWFile>* /*file*/, rocksdb::IODebugContext* /*debug*/) override {
    return IOStatus::NotSupported("an encrypted file cannot be changed in place", path);
  }
  IOStatus GetFileSize(const std::string& path, const rocksdb::IOOptions& options, uint64_t* bytes, rocksdb::IODebugContext* debug) override;
  /** The base class uses GetFileSize above. */
  IOStatus GetChildrenFileAttributes(const std::string& folder, const rocksdb::IOOptions& options,
                                     std::vector<rocksdb::FileAttributes>* files, rocksdb::IODebugContext* debug) override {
    return FileSystem::GetChildrenFileAttributes(folder, options, files, debug);  // NOLINT(bugprone-parent-virtual-call)
  }
  IOStatus DeleteFile(const std::string& path, const rocksdb::IOOptions& options, rocksdb::IODebugContext* debug) override;
  IOStatus LinkFile(const std::string& from, const std::string& to, const rocksdb::IOOptions& options,
                    rocksdb::IODebugContext* debug) override;

  struct Listed {
    /** Relative to the engine's folder. */
    std::string name;
    uint64_t bytes = 0;
    CipherHeader header;
  };
  /**
   * Lists the files that can hold a client's data, including those that are open for writing and still empty. A key that is not
   * current and not listed is never needed again, even after a crash. Ingests wait meanwhile.
   */
  IOStatus List(const std::string& folder, std::vector<Listed>* files);

  struct Progress {
    uint64_t bytes = 0;
    /** The file has been replaced, or has gone, or is a table that is still being written. */
    bool isFinished = false;
  };
  /**
   * Copies up to `bytesMax` more of a table or a MANIFEST under the current key, and at its end puts the copy in its place. Another
   * path abandons the previous copy, and so does a failure. One thread at a time may call it.
   */
  IOStatus Rewrite(const std::string& path, uint64_t bytesMax, Progress* progress);
  void AbandonRewrite();

 private:
  class Reader;
  class Writer;
  struct Copy {
    std::string path;
    std::string temporary;
    std::shared_ptr<CipherInput> from;
    CipherOutput to;
  };
  IOStatus BeginCopy(const std::string& path);
  IOStatus CopySome(uint64_t bytesMax, bool* isAtEnd);
  IOStatus Replace();
  IOStatus ReplaceWritten(Writer& writer);
  IOStatus SyncFolder(const std::string& folder);
  IOStatus ListFolder(const std::string& folder, const std::string& prefix, std::vector<Listed>* files);

  const std::shared_ptr<KeyRing> keys_ = std::make_shared<KeyRing>();
  /** Held by List, because a file that moves to a new name during a listing could be missed under both names. */
  std::mutex linkMutex_;
  /** Exclusive while a file is replaced, and shared while one is opened or deleted. Taken before `mutex_`. */
  std::shared_mutex replaceMutex_;
  std::mutex mutex_;
  /** The open files, by name without the folder. */
  std::multimap<std::string, Reader*> readers_;
  std::multimap<std::string, Writer*> writers_;
  std::unique_ptr<Copy> copy_;
};

}  // namespace karst
