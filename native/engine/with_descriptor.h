// Opens a file although the process may be out of descriptors for a moment.
#pragma once
#include <rocksdb/io_status.h>

#include <cerrno>
#include <chrono>
#include <thread>

namespace karst {

/** A burst of connections can take the last descriptor for a moment. That is no disk failure, so wait up to 10 s for one. */
template <typename Open>
rocksdb::IOStatus WithDescriptor(Open open) {
  constexpr int kOpenTries = 1000;
  constexpr std::chrono::milliseconds kOpenPause{10};
  for (int tries = 1;; tries++) {
    errno = 0;
    rocksdb::IOStatus status = open();
    if (status.ok() || (errno != EMFILE && errno != ENFILE) || tries == kOpenTries) return status;
    std::this_thread::sleep_for(kOpenPause);
  }
}

}  // namespace karst
