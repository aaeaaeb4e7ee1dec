#include "http2_loop.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <limits>

#include "../common/args.h"

namespace karst {
namespace {

/** Of one write to a socket, and of the events from which they are delivered without waiting for more. */
constexpr size_t kPieceBytes = size_t{64} << 10;
/** Small, because one request that waits keeps its whole buffer alive. */
constexpr size_t kBufferBytesMin = size_t{16} << 10;
/** Reads, and writes, for one connection in a row. */
constexpr int kPiecesMax = 16;
/** See Http2Session::OnPing. */
constexpr uint64_t kProbePauseMsMax = 100;

bool IsTemporary(int error) { return error == EAGAIN || error == EINTR; }

/** A burst must not leave its memory with an idle connection. */
void EmptyAndTrim(std::string& bytes, size_t keptMax) {
  if (bytes.capacity() > keptMax) std::string().swap(bytes);
  else bytes.clear();
}

}  // namespace

Http2Connection::Http2Connection(Http2Loop& loop, int32_t id, uint32_t windowBytes, uint32_t streamsMax)
    : loop(loop), id(id), session(id, loop.events, windowBytes, streamsMax) {}

Http2Loop::Http2Loop(napi_env env, napi_value onEvents) : env_(env) {
  napi_get_uv_event_loop(env, &loop_);
  napi_create_reference(env, onEvents, 1, &onEvents_);
  uv_prepare_init(loop_, &prepare_);
  uv_check_init(loop_, &check_);
  uv_idle_init(loop_, &idle_);
  uv_timer_init(loop_, &probeTimer_);
  prepare_.data = check_.data = idle_.data = probeTimer_.data = this;
  uv_prepare_start(&prepare_, [](uv_prepare_t* handle) { static_cast<Http2Loop*>(handle->data)->BeforePoll(); });
  // libuv runs the check handle that was started last first.
  uv_check_start(&check_, [](uv_check_t* handle) {
    Http2Loop& self = *static_cast<Http2Loop*>(handle->data);
    self.Deliver();
    // Under TLS, a response that is sent at once, as those of BatchCommands are, is an `output` event. It would cost another iteration.
    self.Deliver();
  });
  uv_unref(reinterpret_cast<uv_handle_t*>(&prepare_));
  uv_unref(reinterpret_cast<uv_handle_t*>(&check_));
  uv_unref(reinterpret_cast<uv_handle_t*>(&probeTimer_));
  napi_add_async_cleanup_hook(env, [](napi_async_cleanup_hook_handle, void* self) { static_cast<Http2Loop*>(self)->Teardown(); }, this,
                              &cleanup_);
}

int32_t Http2Loop::Open(int fd, uint32_t windowBytes, uint32_t streamsMax) {
  do lastId_ = lastId_ % std::numeric_limits<int32_t>::max() + 1;
  while (connections_.count(lastId_) > 0);
  auto connection = std::make_unique<Http2Connection>(*this, lastId_, windowBytes, streamsMax);
  if (fd >= 0) {
    connection->fd = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    if (connection->fd < 0) return 0;
    if (uv_poll_init(loop_, &connection->poll, connection->fd) != 0) {
      close(connection->fd);
      return 0;
    }
    connection->poll.data = connection.get();
    uv_poll_start(&connection->poll, UV_READABLE, OnPoll);
  }
  FlushLater(*connection);
  connections_.emplace(lastId_, std::move(connection));
  return lastId_;
}

Http2Connection* Http2Loop::Find(int32_t id) const {
  const auto found = connections_.find(id);
  return found == connections_.end() ? nullptr : found->second.get();
}

void Http2Loop::OnPoll(uv_poll_t* poll, int status, int ready) {
  Http2Connection& connection = *static_cast<Http2Connection*>(poll->data);
  if (status < 0) return connection.loop.Close(connection);
  if ((ready & UV_WRITABLE) != 0) {
    connection.isBlocked = false;
    uv_poll_start(poll, UV_READABLE, OnPoll);
    connection.loop.FlushLater(connection);
  }
  if ((ready & UV_READABLE) != 0) connection.loop.Read(connection);
}

void Http2Loop::Read(Http2Connection& connection) {
  for (int piece = 0; piece < kPiecesMax; piece++) {
    const ssize_t size = recv(connection.fd, input_.data(), input_.size(), MSG_DONTWAIT);
    if (size < 0 && IsTemporary(errno)) return;
    if (size <= 0) return Close(connection);
    Receive(connection, input_.data(), static_cast<size_t>(size));
    DeliverIfMany();
    if (static_cast<size_t>(size) < input_.size() || Find(connection.id) == nullptr) return;
  }
}

void Http2Loop::Receive(Http2Connection& connection, const uint8_t* bytes, size_t size) {
  connection.bytesRead += size;
  const bool pausedProbes = connection.session.pausesProbes();
  connection.session.Receive(bytes, size);
  if (connection.session.HasOutput() || connection.session.IsOver()) FlushLater(connection);
  if (pausedProbes || !connection.session.pausesProbes()) return;
  pausingProbes_.push_back(connection.id);
  if (pausingProbes_.size() > 1) return;
  uv_timer_start(&probeTimer_, [](uv_timer_t* handle) { static_cast<Http2Loop*>(handle->data)->EndProbePauses(); }, kProbePauseMsMax, 0);
}

void Http2Loop::EndProbePauses() {
  for (const int32_t id : pausingProbes_) {
    Http2Connection* connection = Find(id);
    if (connection == nullptr) continue;
    connection->session.EndProbePause();
    FlushLater(*connection);
  }
  pausingProbes_.clear();
}

void Http2Loop::FlushLater(Http2Connection& connection) {
  if (connection.isFlushDue) return;
  connection.isFlushDue = true;
  flushDue_.push_back(connection.id);
}

void Http2Loop::Flush(Http2Connection& connection) {
  if (!connection.isBlocked && connection.fd >= 0) return Send(connection);
  if (!connection.isBlocked) {
    std::string out;
    connection.session.Serialize(out, 4 * kPieceBytes);
    if (!out.empty()) {
      connection.isBlocked = true;
      connection.bytesWritten += out.size();
      return AddHttp2Event(events, Http2Event::output, connection.id, 0, out);
    }
  }
  if (connection.session.IsOver()) Close(connection);
}

void Http2Loop::Send(Http2Connection& connection) {
  std::string& out = connection.out;
  for (int piece = 0; piece < kPiecesMax; piece++) {
    connection.session.Serialize(out, kPieceBytes);
    const bool isLast = out.size() < kPieceBytes;
    const ssize_t sent = out.empty() ? 0 : send(connection.fd, out.data(), out.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
    if (sent < 0 && !IsTemporary(errno)) return Close(connection);
    const size_t taken = static_cast<size_t>(std::max<ssize_t>(sent, 0));
    connection.bytesWritten += taken;
    out.erase(0, taken);
    if (!out.empty()) break;
    if (!isLast) continue;
    EmptyAndTrim(out, kPieceBytes / 4);
    if (connection.session.IsOver()) Close(connection);
    return;
  }
  connection.isBlocked = true;
  uv_poll_start(&connection.poll, UV_READABLE | UV_WRITABLE, OnPoll);
}

void Http2Loop::Close(Http2Connection& connection) {
  auto node = connections_.extract(connection.id);
  if (node.empty()) return;
  AddHttp2Event(events, Http2Event::closed, connection.id, 0);
  // The loop may have nothing else that keeps it running until the event is delivered.
  if (!isEnding_) uv_idle_start(&idle_, [](uv_idle_t*) {});
  if (connection.fd < 0) return closed_.push_back(std::move(node.mapped()));
  CloseHandle(&node.mapped().release()->poll, [](uv_handle_t* handle) {
    Http2Loop& self = static_cast<Http2Connection*>(handle->data)->loop;
    delete static_cast<Http2Connection*>(handle->data);
    self.OnHandleClosed();
  });
  close(connection.fd);
}

void Http2Loop::BeforePoll() {
  for (const int32_t id : flushDue_) {
    Http2Connection* connection = Find(id);
    if (connection == nullptr) continue;
    connection->isFlushDue = false;
    Flush(*connection);
  }
  flushDue_.clear();
  closed_.clear();
  if (events.empty()) uv_idle_stop(&idle_);
  else uv_idle_start(&idle_, [](uv_idle_t*) {});
}

napi_value Http2Loop::NewBuffer(size_t bytes) {
  napi_value buffer = nullptr;
  void* data = nullptr;
  if (napi_create_buffer(env_, bytes, &data, &buffer) != napi_ok) return nullptr;
  if (buffer_ != nullptr) napi_delete_reference(env_, buffer_);
  napi_create_reference(env_, buffer, 1, &buffer_);
  bufferData_ = static_cast<uint8_t*>(data);
  bufferSize_ = bytes;
  bufferUsed_ = 0;
  return buffer;
}

void Http2Loop::DeliverIfMany() {
  if (events.size() >= kPieceBytes && !isDelivering_) Deliver();
}

void Http2Loop::Deliver() {
  napi_handle_scope scope = nullptr;
  if (events.empty() || napi_open_handle_scope(env_, &scope) != napi_ok) return;
  const bool fits = events.size() <= bufferSize_ - bufferUsed_;
  napi_value buffer = fits ? nullptr : NewBuffer(std::max(kBufferBytesMin, events.size()));
  napi_value callback = nullptr;
  if ((fits || buffer != nullptr) && napi_get_reference_value(env_, onEvents_, &callback) == napi_ok) {
    const auto start = static_cast<double>(bufferUsed_);
    bufferUsed_ += events.copy(reinterpret_cast<char*>(bufferData_) + bufferUsed_, events.size());
    EmptyAndTrim(events, 4 * kPieceBytes);
    const std::array<napi_value, 3> arguments{Number(env_, start), Number(env_, static_cast<double>(bufferUsed_)), buffer};
    napi_value result = nullptr;
    isDelivering_ = true;
    if (napi_make_callback(env_, nullptr, callback, callback, fits ? 2 : 3, arguments.data(), &result) == napi_pending_exception &&
        napi_get_and_clear_last_exception(env_, &result) == napi_ok) {
      napi_fatal_exception(env_, result);
    }
    isDelivering_ = false;
  }
  napi_close_handle_scope(env_, scope);
}

void Http2Loop::Teardown() {
  isEnding_ = true;
  while (!connections_.empty()) Close(*connections_.begin()->second);
  napi_delete_reference(env_, onEvents_);
  if (buffer_ != nullptr) napi_delete_reference(env_, buffer_);
  for (void* handle : std::array<void*, 4>{&prepare_, &check_, &idle_, &probeTimer_}) {
    CloseHandle(handle, [](uv_handle_t* closed) { static_cast<Http2Loop*>(closed->data)->OnHandleClosed(); });
  }
}

void Http2Loop::CloseHandle(void* handle, uv_close_cb onClosed) {
  closingHandles_++;
  uv_close(static_cast<uv_handle_t*>(handle), onClosed);
}

void Http2Loop::OnHandleClosed() {
  if (--closingHandles_ > 0 || !isEnding_) return;
  napi_remove_async_cleanup_hook(cleanup_);
  delete this;
}

}  // namespace karst
