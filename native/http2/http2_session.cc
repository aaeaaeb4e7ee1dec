#include "http2_session.h"

#include <algorithm>
#include <array>
#include <new>
#include <utility>
#include <vector>

// Weak, because a libnghttp2 without a limit lacks its function, and distributions added both without a new version number.
extern "C" __attribute__((weak)) void nghttp2_option_set_glitch_rate_limit(nghttp2_option*, uint64_t burst, uint64_t rate);
extern "C" __attribute__((weak)) void nghttp2_option_set_stream_reset_rate_limit(nghttp2_option*, uint64_t burst, uint64_t rate);

namespace karst {
namespace {

/** Of one request's header fields, after decompression. A request with more is reset. */
constexpr size_t kFieldBytesMax = size_t{64} << 10;
/** A client that provokes this many control frames without reading them is disconnected. */
constexpr size_t kQueuedFramesMax = 16384;
/** Cancellations on one connection, in a burst and per second. A client whose calls time out cancels them as fast as it sends them. */
constexpr uint64_t kResetsMax = 1000000;
/** Frames for closed streams, likewise. After a request is refused early, up to a window of its frames is still on the way. */
constexpr uint64_t kGlitchesMax = 1000000;
/** The connection's window, in stream windows. It is credited on arrival and holds no memory, so it only has to cover a slow link. */
constexpr uint32_t kConnectionWindows = 16;
/** The payload of the PING with which gRPC for Go measures the bandwidth-delay product. */
constexpr std::array<uint8_t, 8> kProbe{2, 4, 16, 16, 9, 14, 7, 7};
/** A client that receives less between two probes has no use for a larger window. */
constexpr size_t kProbedBytesMin = size_t{4} << 10;

std::vector<nghttp2_nv> PairsOf(std::string_view fields) {
  const auto next = [&fields] {
    const std::string_view text = fields.substr(0, fields.find('\0'));
    fields.remove_prefix(std::min(text.size() + 1, fields.size()));
    return text;
  };
  // libnghttp2 copies the text and does not change it.
  const auto bytesOf = [](std::string_view text) { return reinterpret_cast<uint8_t*>(const_cast<char*>(text.data())); };
  std::vector<nghttp2_nv> pairs;
  while (!fields.empty()) {
    const std::string_view name = next();
    const std::string_view value = next();
    pairs.push_back({bytesOf(name), bytesOf(value), name.size(), value.size(), NGHTTP2_NV_FLAG_NONE});
  }
  return pairs;
}

std::string_view TextOf(const uint8_t* bytes, size_t size) { return {reinterpret_cast<const char*>(bytes), size}; }

}  // namespace

void AddHttp2Event(std::string& events, Http2Event kind, int32_t connection, int32_t stream, std::string_view payload) {
  const std::array<int32_t, 4> head{static_cast<int32_t>(kind), connection, stream, static_cast<int32_t>(payload.size())};
  events.append(reinterpret_cast<const char*>(head.data()), sizeof head).append(payload).append((0 - payload.size()) % 4, '\0');
}

Http2Session::Http2Session(int32_t id, std::string& events, uint32_t windowBytes, uint32_t streamsMax) : id_(id), events_(events) {
  nghttp2_session_callbacks* callbacks = nullptr;
  nghttp2_option* option = nullptr;
  if (nghttp2_session_callbacks_new(&callbacks) == 0 && nghttp2_option_new(&option) == 0) {
    SetCallbacks(callbacks);
    nghttp2_option_set_no_auto_window_update(option, 1);
    nghttp2_option_set_no_auto_ping_ack(option, 1);
    nghttp2_option_set_no_closed_streams(option, 1);
    if (nghttp2_option_set_stream_reset_rate_limit != nullptr) nghttp2_option_set_stream_reset_rate_limit(option, kResetsMax, kResetsMax);
    if (nghttp2_option_set_glitch_rate_limit != nullptr) nghttp2_option_set_glitch_rate_limit(option, kGlitchesMax, kGlitchesMax);
    if (nghttp2_session_server_new2(&session_, callbacks, this, option) != 0) session_ = nullptr;
  }
  nghttp2_option_del(option);
  nghttp2_session_callbacks_del(callbacks);
  if (session_ == nullptr) throw std::bad_alloc();
  const std::array<nghttp2_settings_entry, 2> settings{
      {{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, windowBytes}, {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, streamsMax}}};
  Check(nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings.data(), settings.size()));
  Check(nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0, static_cast<int32_t>(kConnectionWindows * windowBytes)));
}

Http2Session::~Http2Session() { nghttp2_session_del(session_); }

void Http2Session::SetCallbacks(nghttp2_session_callbacks* callbacks) {
  nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, [](nghttp2_session*, const nghttp2_frame*, void* self) {
    static_cast<Http2Session*>(self)->fields_.clear();
    return 0;
  });
  nghttp2_session_callbacks_set_on_header_callback(callbacks, [](nghttp2_session*, const nghttp2_frame*, const uint8_t* name,
      size_t nameSize, const uint8_t* value, size_t valueSize, uint8_t, void* self) {
    return static_cast<Http2Session*>(self)->OnField(TextOf(name, nameSize), TextOf(value, valueSize));
  });
  // Without this callback, one malformed value would reset the stream. With it, the field is ignored.
  nghttp2_session_callbacks_set_on_invalid_header_callback(callbacks, [](nghttp2_session*, const nghttp2_frame*, const uint8_t*, size_t,
      const uint8_t*, size_t, uint8_t, void*) { return 0; });
  nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, [](nghttp2_session*, const nghttp2_frame* frame, void* self) {
    return static_cast<Http2Session*>(self)->OnFrame(*frame);
  });
  // A response that ends before its request is followed by a reset (RFC 9113, section 8.1). gRPC for Go neither finishes nor resets
  // such a request, so its stream would count against the connection's limit for good.
  nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, [](nghttp2_session* session, const nghttp2_frame* frame, void* self) {
    const auto& [length, stream, type, flags, reserved] = frame->hd;
    if (type == NGHTTP2_HEADERS && (flags & NGHTTP2_FLAG_END_STREAM) != 0 && nghttp2_session_get_stream_remote_close(session, stream) == 0)
      static_cast<Http2Session*>(self)->Check(nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, stream, NGHTTP2_NO_ERROR));
    return 0;
  });
  nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, [](nghttp2_session* session, uint8_t, int32_t stream,
      const uint8_t* bytes, size_t size, void* self) {
    static_cast<Http2Session*>(self)->Emit(Http2Event::data, stream, TextOf(bytes, size));
    // Only a stream's own window applies backpressure, so a paused stream does not hold up the others.
    return nghttp2_session_consume_connection(session, size) == 0 ? 0 : int{NGHTTP2_ERR_CALLBACK_FAILURE};
  });
  nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, [](nghttp2_session*, int32_t stream, uint32_t, void* pointer) {
    auto* self = static_cast<Http2Session*>(pointer);
    if (self->streams_.erase(stream) > 0) self->Emit(Http2Event::streamClosed, stream);
    return 0;
  });
}

int Http2Session::OnField(std::string_view name, std::string_view value) {
  if (fields_.size() + name.size() + value.size() + 2 > kFieldBytesMax) return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
  fields_.append(name).append(1, '\0').append(value).append(1, '\0');
  return 0;
}

int Http2Session::OnFrame(const nghttp2_frame& frame) {
  const auto& [length, stream, type, flags, reserved] = frame.hd;
  if (type == NGHTTP2_HEADERS && frame.headers.cat == NGHTTP2_HCAT_REQUEST) {
    streams_.try_emplace(stream);
    Emit(Http2Event::request, stream, fields_);
  }
  if ((type == NGHTTP2_HEADERS || type == NGHTTP2_DATA) && (flags & NGHTTP2_FLAG_END_STREAM) != 0) Emit(Http2Event::halfClosed, stream);
  if (type == NGHTTP2_PING && (flags & NGHTTP2_FLAG_ACK) == 0) OnPing(frame.ping.opaque_data);
  return 0;
}

/**
 * A Go client follows each response with a probe, unless its last one is still unacknowledged. That doubles the round trips of a stream
 * of small calls, such as PD's timestamps. So after a probe that measured next to nothing, the next one waits for `EndProbePause`.
 */
void Http2Session::OnPing(const uint8_t* payload) {
  if (!std::equal(kProbe.begin(), kProbe.end(), payload)) return AcknowledgePing(payload);
  const bool isSmall = std::exchange(sentSinceProbe_, 0) < kProbedBytesMin;
  if (isSmall && pausesProbes_ && !owesProbe_) owesProbe_ = true;
  else AcknowledgePing(payload);
  pausesProbes_ = pausesProbes_ || isSmall;
}

void Http2Session::EndProbePause() {
  pausesProbes_ = false;
  if (std::exchange(owesProbe_, false)) AcknowledgePing(kProbe.data());
}

void Http2Session::Receive(const uint8_t* bytes, size_t size) {
  hasFailed_ = hasFailed_ || nghttp2_session_mem_recv(session_, bytes, size) < 0 ||
               nghttp2_session_get_outbound_queue_size(session_) > kQueuedFramesMax;
}

void Http2Session::Serialize(std::string& out, size_t bytesMax) {
  while (!hasFailed_ && out.size() < bytesMax) {
    const uint8_t* bytes = nullptr;
    const ssize_t size = nghttp2_session_mem_send(session_, &bytes);
    hasFailed_ = hasFailed_ || size < 0;
    if (size <= 0) return;
    out.append(TextOf(bytes, static_cast<size_t>(size)));
    sentSinceProbe_ += static_cast<size_t>(size);
  }
}

Http2Session::Stream* Http2Session::Find(int32_t stream) {
  const auto found = streams_.find(stream);
  return found == streams_.end() ? nullptr : &found->second;
}

void Http2Session::Respond(int32_t stream, std::string_view fields, bool isLast) {
  if (Find(stream) == nullptr) return;
  nghttp2_data_provider provider{};
  provider.read_callback = [](nghttp2_session*, int32_t id, uint8_t* to, size_t size, uint32_t* flags, nghttp2_data_source*, void* self) {
    return static_cast<Http2Session*>(self)->Fill(id, to, size, *flags);
  };
  const std::vector<nghttp2_nv> pairs = PairsOf(fields);
  Check(nghttp2_submit_response(session_, stream, pairs.data(), pairs.size(), isLast ? nullptr : &provider));
}

void Http2Session::Write(int32_t id, std::string bytes, bool isReported) {
  Stream* stream = Find(id);
  if (stream == nullptr) return;
  stream->queue.push_back({std::move(bytes), isReported});
  Check(nghttp2_session_resume_data(session_, id));
}

bool Http2Session::ReportIfQueued(int32_t id) {
  Stream* stream = Find(id);
  if (stream == nullptr || stream->queue.empty()) return false;
  stream->queue.back().isReported = true;
  return true;
}

void Http2Session::End(int32_t id, std::string trailers) {
  Stream* stream = Find(id);
  if (stream == nullptr) return;
  stream->trailers = std::move(trailers);
  stream->isEnded = true;
  Check(nghttp2_session_resume_data(session_, id));
}

ssize_t Http2Session::Fill(int32_t id, uint8_t* to, size_t size, uint32_t& flags) {
  Stream* stream = Find(id);
  if (stream == nullptr) return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
  size_t filled = 0;
  while (filled < size && !stream->queue.empty()) {
    const Chunk& chunk = stream->queue.front();
    const size_t count = chunk.bytes.copy(reinterpret_cast<char*>(to + filled), size - filled, stream->sentBytes);
    filled += count;
    stream->sentBytes += count;
    if (stream->sentBytes < chunk.bytes.size()) break;
    if (chunk.isReported) Emit(Http2Event::written, id);
    stream->sentBytes = 0;
    stream->queue.pop_front();
  }
  if (stream->isEnded && stream->queue.empty()) {
    flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
    const std::vector<nghttp2_nv> pairs = PairsOf(stream->trailers);
    Check(nghttp2_submit_trailer(session_, id, pairs.data(), pairs.size()));
  } else if (filled == 0) {
    return NGHTTP2_ERR_DEFERRED;
  }
  return static_cast<ssize_t>(filled);
}

}  // namespace karst
