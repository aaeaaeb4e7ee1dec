// The HTTP/2 connections of one Node environment, on its event loop.
#pragma once
#include <node_api.h>
#include <uv.h>

#include <array>
#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "http2_session.h"

namespace karst {

class Http2Loop;

struct Http2Connection {
  Http2Connection(Http2Loop& loop, int32_t id, uint32_t windowBytes, uint32_t streamsMax);

  Http2Loop& loop;
  const int32_t id;
  Http2Session session;
  /** -1: JavaScript moves the bytes, as it must for TLS. */
  int fd = -1;
  uv_poll_t poll{};
  /** Serialized, and not yet accepted by the socket. */
  std::string out;
  uint64_t bytesRead = 0;
  uint64_t bytesWritten = 0;
  /** Until the socket is writable, or JavaScript has written the last `output` event. */
  bool isBlocked = false;
  bool isFlushDue = false;
};

/**
 * In each iteration it reads all readable sockets, and then passes their events to JavaScript in one call, ahead of the setImmediate
 * callbacks. A second call follows if the first has caused events. What JavaScript has queued is sent before the loop polls again.
 * It deletes itself when the environment ends.
 */
class Http2Loop {
 public:
  /** @param onEvents  (start, end, buffer?): the buffer is passed only when it changes */
  Http2Loop(napi_env env, napi_value onEvents);

  /** Duplicates `fd`, unless it is -1. @returns the connection's id, or 0 if the descriptor cannot be used */
  int32_t Open(int fd, uint32_t windowBytes, uint32_t streamsMax);
  Http2Connection* Find(int32_t id) const;
  void Receive(Http2Connection& connection, const uint8_t* bytes, size_t size);
  /** Bounds the input that no request budget has seen yet. JavaScript may close connections meanwhile. */
  void DeliverIfMany();
  void FlushLater(Http2Connection& connection);
  /** It may close the connection, which stays in memory until the end of the iteration. */
  void Flush(Http2Connection& connection);
  void Close(Http2Connection& connection);

  std::string events;

 private:
  static void OnPoll(uv_poll_t* poll, int status, int ready);
  void Read(Http2Connection& connection);
  void Send(Http2Connection& connection);
  void EndProbePauses();
  void BeforePoll();
  void Deliver();
  napi_value NewBuffer(size_t bytes);
  void Teardown();
  void CloseHandle(void* handle, uv_close_cb onClosed);
  void OnHandleClosed();

  const napi_env env_;
  uv_loop_t* loop_ = nullptr;
  uv_prepare_t prepare_{};
  uv_check_t check_{};
  /** Keeps the loop from sleeping while events are waiting. */
  uv_idle_t idle_{};
  uv_timer_t probeTimer_{};
  napi_ref onEvents_ = nullptr;
  napi_async_cleanup_hook_handle cleanup_ = nullptr;
  size_t closingHandles_ = 0;
  bool isEnding_ = false;
  bool isDelivering_ = false;

  /** Events are appended to this JavaScript buffer until it is full, because requests keep views into it. */
  napi_ref buffer_ = nullptr;
  uint8_t* bufferData_ = nullptr;
  size_t bufferSize_ = 0;
  size_t bufferUsed_ = 0;

  std::unordered_map<int32_t, std::unique_ptr<Http2Connection>> connections_;
  std::vector<std::unique_ptr<Http2Connection>> closed_;
  std::vector<int32_t> flushDue_;
  std::vector<int32_t> pausingProbes_;
  int32_t lastId_ = 0;
  std::array<uint8_t, size_t{64} << 10> input_{};
};

}  // namespace karst
