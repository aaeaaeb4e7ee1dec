/*
 * A disk with a fixed latency and no limit on concurrent reads, behind a page cache that starts empty. Preload it. It applies to reads
 * of files whose name ends in .sst. bench/harness/modelled-disk.ts compiles and controls it.
 *
 *   KARST_DISK_KEEP_MICROS=n  the page cache drops a page so long after it has arrived; default: never
 *   KARST_DISK_STATE=file     `struct state`, through which a program controls the disk and reads its counters
 *   KARST_DISK_FAULT=flaky    no model: a third of the reads with RWF_NOWAIT fail, in the ways in which kernels let them fail
 *   KARST_DISK_FAULT=refusing the file system does not support RWF_NOWAIT
 *   KARST_DISK_FAULT=real     while the latency is 0, RWF_NOWAIT reaches the real file system, whose page cache may miss
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

struct state {
  /* Written by the program. A new epoch empties the page cache. While the disk is held, no read that begins completes. */
  _Atomic uint64_t micros, epoch, is_held;
  /* The reads that the disk has begun, and those for which the main thread has waited. */
  _Atomic uint64_t reads, main_thread_waits;
};

struct page {
  uint64_t inode, number, epoch, ready_at;
  int was_held;
};

enum { page_bytes = 4096, page_slots = 1 << 20 };

static struct state own_state;
static struct state *state = &own_state;
static uint64_t keep_micros;
static int is_flaky, is_refusing, is_real;
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
/* A collision evicts a page. */
static struct page pages[page_slots];

static uint64_t number(const char *name) {
  const char *text = getenv(name);
  return text == NULL ? 0 : strtoull(text, NULL, 10);
}

__attribute__((constructor)) static void set_up(void) {
  const char *fault = getenv("KARST_DISK_FAULT");
  const char *path = getenv("KARST_DISK_STATE");
  is_flaky = fault != NULL && strcmp(fault, "flaky") == 0;
  is_refusing = fault != NULL && strcmp(fault, "refusing") == 0;
  is_real = fault != NULL && strcmp(fault, "real") == 0;
  keep_micros = number("KARST_DISK_KEEP_MICROS");
  if (path == NULL) return;
  int fd = open(path, O_RDWR | O_CLOEXEC);
  state = mmap(NULL, sizeof *state, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
  if (state == MAP_FAILED) abort();
  close(fd);
}

static uint64_t now_micros(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

/* The inode of a table file, or 0. */
static uint64_t table_of(int fd) {
  char link[64];
  char path[4096];
  struct stat info;
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  ssize_t length = readlink(link, path, sizeof path);
  return length > 4 && memcmp(path + length - 4, ".sst", 4) == 0 && fstat(fd, &info) == 0 ? info.st_ino : 0;
}

/* Begins one read for the pages that are absent, if it may. Returns the microseconds until all have arrived, at least. */
static uint64_t fetch(int fd, off_t at, size_t size, int may_begin) {
  const uint64_t micros = state->micros;
  const uint64_t inode = micros == 0 || size == 0 ? 0 : table_of(fd);
  if (inode == 0) return 0;
  uint64_t wait = 0;
  int has_begun = 0;
  pthread_mutex_lock(&mutex);
  const uint64_t now = now_micros();
  for (uint64_t n = (uint64_t)at / page_bytes; n <= ((uint64_t)at + size - 1) / page_bytes; n++) {
    struct page *page = &pages[(inode * 0x9e3779b1 + n) % page_slots];
    const int is_dropped = keep_micros > 0 && page->ready_at + keep_micros < now;
    if (page->inode != inode || page->number != n || page->epoch != state->epoch || is_dropped) {
      if (!may_begin) {
        wait = micros;
        break;
      }
      *page = (struct page){inode, n, state->epoch, now + micros, state->is_held != 0};
      has_begun = 1;
    }
    if (page->was_held && state->is_held) wait = micros;
    else if (page->ready_at > now + wait) wait = page->ready_at - now;
  }
  pthread_mutex_unlock(&mutex);
  state->reads += (uint64_t)has_begun;
  return wait;
}

ssize_t pread64(int fd, void *bytes, size_t size, off64_t at) {
  for (uint64_t wait; (wait = fetch(fd, at, size, 1)) > 0;) {
    if (gettid() == getpid()) state->main_thread_waits++;
    usleep((useconds_t)wait);
    if (!state->is_held) break;
  }
  return syscall(SYS_pread64, fd, bytes, size, at);
}

ssize_t pread(int fd, void *bytes, size_t size, off_t at) { return pread64(fd, bytes, size, at); }

static ssize_t fail(int error) {
  errno = error;
  return -1;
}

ssize_t preadv64v2(int fd, const struct iovec *parts, int count, off64_t at, int flags) {
  if (flags != RWF_NOWAIT || count != 1 || (is_real && state->micros == 0)) return syscall(SYS_preadv2, fd, parts, count, at, 0, flags);
  if (is_refusing) return fail(EOPNOTSUPP);
  size_t size = parts->iov_len;
  if (is_flaky) {
    memset(parts->iov_base, 0xa5, size);
    const long draw = random() % 12;
    if (draw <= 1) return fail(EAGAIN);
    if (draw == 2) return 0;
    if (draw == 3) size /= 2;
  }
  /* Like the oldest kernels, the model begins no read here. */
  return fetch(fd, at, size, 0) > 0 ? fail(EAGAIN) : syscall(SYS_pread64, fd, parts->iov_base, size, at);
}

int posix_fadvise64(int fd, off64_t at, off64_t size, int advice) {
  if (advice == POSIX_FADV_WILLNEED) fetch(fd, at, (size_t)size, 1);
  return syscall(SYS_fadvise64, fd, at, size, advice) == 0 ? 0 : errno;
}

ssize_t readahead(int fd, off64_t at, size_t size) {
  fetch(fd, at, size, 1);
  return syscall(SYS_readahead, fd, at, size);
}
