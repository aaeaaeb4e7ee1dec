// The server side of one HTTP/2 connection, on libnghttp2. It does no I/O: bytes go in, and bytes and events come out.
#pragma once
#include <nghttp2/nghttp2.h>

#include <cstdint>
#include <deque>
#include <string>
#include <string_view>
#include <unordered_map>

namespace karst {

/** See "HTTP/2 events" in LAYOUT.md. */
enum class Http2Event : uint32_t { request, data, halfClosed, written, streamClosed, output, closed };

void AddHttp2Event(std::string& events, Http2Event kind, int32_t connection, int32_t stream, std::string_view payload = {});

/** Calls for a stream that has closed do nothing. Header fields are passed as `name\0value\0`, repeated. */
class Http2Session {
 public:
  Http2Session(int32_t id, std::string& events, uint32_t windowBytes, uint32_t streamsMax);
  ~Http2Session();
  Http2Session(const Http2Session&) = delete;
  Http2Session& operator=(const Http2Session&) = delete;

  void Receive(const uint8_t* bytes, size_t size);
  /** Appends frames to `out` until it has `bytesMax` or nothing more can be sent. */
  void Serialize(std::string& out, size_t bytesMax);
  bool HasOutput() const { return !hasFailed_ && nghttp2_session_want_write(session_) != 0; }
  bool IsOver() const { return hasFailed_ || (nghttp2_session_want_read(session_) == 0 && !HasOutput()); }

  void Respond(int32_t stream, std::string_view fields, bool isLast);
  /** @param isReported  a `written` event follows when the bytes have been serialized */
  void Write(int32_t stream, std::string bytes, bool isReported);
  /** @returns whether the stream's last write is still queued. It will then be reported. */
  bool ReportIfQueued(int32_t stream);
  /** Sends the trailers after the queued writes. */
  void End(int32_t stream, std::string trailers);
  /** Lets the client send that much more on the stream. */
  void Consume(int32_t stream, size_t bytes) { Check(nghttp2_session_consume_stream(session_, stream, bytes)); }
  void Ping() { Check(nghttp2_submit_ping(session_, NGHTTP2_FLAG_NONE, nullptr)); }
  /** Whether `EndProbePause` is due. */
  bool pausesProbes() const { return pausesProbes_; }
  void EndProbePause();
  void GoAway() { Check(nghttp2_session_terminate_session(session_, NGHTTP2_NO_ERROR)); }

 private:
  struct Chunk {
    std::string bytes;
    bool isReported;
  };
  struct Stream {
    std::deque<Chunk> queue;
    /** Of the first chunk. */
    size_t sentBytes = 0;
    std::string trailers;
    bool isEnded = false;
  };

  Stream* Find(int32_t stream);
  void Check(int status) { hasFailed_ = hasFailed_ || nghttp2_is_fatal(status) != 0; }
  void Emit(Http2Event kind, int32_t stream, std::string_view payload = {}) { AddHttp2Event(events_, kind, id_, stream, payload); }
  void SetCallbacks(nghttp2_session_callbacks* callbacks);
  int OnField(std::string_view name, std::string_view value);
  int OnFrame(const nghttp2_frame& frame);
  void OnPing(const uint8_t* payload);
  void AcknowledgePing(const uint8_t* payload) { Check(nghttp2_submit_ping(session_, NGHTTP2_FLAG_ACK, payload)); }
  ssize_t Fill(int32_t id, uint8_t* to, size_t size, uint32_t& flags);

  const int32_t id_;
  std::string& events_;
  nghttp2_session* session_ = nullptr;
  std::unordered_map<int32_t, Stream> streams_;
  /** Of the header block that is arriving. A connection has one at a time. */
  std::string fields_;
  size_t sentSinceProbe_ = 0;
  bool pausesProbes_ = false;
  bool owesProbe_ = false;
  bool hasFailed_ = false;
};

}  // namespace karst
