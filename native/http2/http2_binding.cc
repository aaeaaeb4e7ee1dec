// The exported functions of the HTTP/2 server. src/engine/native.ts documents their arguments.
#include <array>
#include <string>

#include "../common/args.h"
#include "../common/env_state.h"
#include "../common/modules.h"
#include "http2_loop.h"

namespace karst {
namespace {

/** The bits of http2Write's flags. */
constexpr int32_t kIsGrpcMessage = 1;
constexpr int32_t kIsSentNow = 2;

using Http2Args = Args<4>;

Http2Loop* LoopOf(napi_env env) {
  const EnvState* state = EnvState::Of(env);
  return state == nullptr ? nullptr : state->http2;
}

/** The first argument is a connection. A call for one that has closed returns 0. */
template <double (*Body)(Http2Connection&, const Http2Args&)>
napi_value OnConnection(napi_env env, napi_callback_info info) {
  const Http2Args args(env, info);
  const Http2Loop* loop = LoopOf(env);
  Http2Connection* connection = loop == nullptr ? nullptr : loop->Find(args.Int(0));
  return Number(env, connection == nullptr ? 0 : Body(*connection, args));
}

/** For a call that may give the connection something to send. */
template <void (*Body)(Http2Connection&, const Http2Args&)>
double ThenFlush(Http2Connection& connection, const Http2Args& args) {
  Body(connection, args);
  connection.loop.FlushLater(connection);
  return 0;
}

napi_value Http2Start(napi_env env, napi_callback_info info) {
  EnvState* state = EnvState::Of(env);
  if (state == nullptr || state->http2 != nullptr) return Throw(env, Failure::Of(Code::invalid, "http2Start may be called only once"));
  state->http2 = new Http2Loop(env, Args<1>(env, info).Raw(0));
  return nullptr;
}

napi_value Http2Open(napi_env env, napi_callback_info info) {
  const Http2Args args(env, info);
  Http2Loop* loop = LoopOf(env);
  return Int(env, loop == nullptr ? 0 : loop->Open(args.Int(0), static_cast<uint32_t>(args.Int(1)), static_cast<uint32_t>(args.Int(2))));
}

double Http2Write(Http2Connection& connection, const Http2Args& args) {
  const int32_t stream = args.Int(1);
  const auto [data, size] = args.Bytes(2);
  const int32_t flags = args.Int(3);
  const std::array<uint8_t, 5> prefix{0, static_cast<uint8_t>(size >> 24), static_cast<uint8_t>(size >> 16),
                                      static_cast<uint8_t>(size >> 8), static_cast<uint8_t>(size)};
  std::string bytes;
  bytes.reserve(prefix.size() + size);
  if ((flags & kIsGrpcMessage) != 0) bytes.append(reinterpret_cast<const char*>(prefix.data()), prefix.size());
  if (size > 0) bytes.append(reinterpret_cast<const char*>(data), size);
  const bool isSentNow = (flags & kIsSentNow) != 0;
  connection.session.Write(stream, std::move(bytes), !isSentNow);
  if (isSentNow) connection.loop.Flush(connection);
  else connection.loop.FlushLater(connection);
  return connection.session.ReportIfQueued(stream) ? 1 : 0;
}

void Http2Receive(Http2Connection& connection, const Http2Args& args) {
  // Earlier input only: the caller may still be setting this connection up.
  connection.loop.DeliverIfMany();
  const auto [data, size] = args.Bytes(1);
  if (size > 0) connection.loop.Receive(connection, data, size);
}

void Http2Drained(Http2Connection& connection, const Http2Args&) { connection.isBlocked = false; }
void Http2Ping(Http2Connection& connection, const Http2Args&) { connection.session.Ping(); }
void Http2End(Http2Connection& connection, const Http2Args& args) { connection.session.End(args.Int(1), args.Text(2)); }
void Http2Consume(Http2Connection& connection, const Http2Args& args) { connection.session.Consume(args.Int(1), args.U64(2)); }

void Http2Respond(Http2Connection& connection, const Http2Args& args) {
  connection.session.Respond(args.Int(1), args.Text(2), args.Int(3) != 0);
}

double Http2BytesRead(Http2Connection& connection, const Http2Args&) { return static_cast<double>(connection.bytesRead); }
double Http2BytesWritten(Http2Connection& connection, const Http2Args&) { return static_cast<double>(connection.bytesWritten); }

/** What the socket accepts at once is still sent. */
double Http2Close(Http2Connection& connection, const Http2Args&) {
  Http2Loop& loop = connection.loop;
  loop.Flush(connection);
  connection.session.GoAway();
  if (loop.Find(connection.id) != nullptr) loop.Flush(connection);
  loop.Close(connection);
  return 0;
}

}  // namespace

void InitHttp2(napi_env env, napi_value exports) {
  Export<Http2Start>(env, exports, "http2Start");
  Export<Http2Open>(env, exports, "http2Open");
  Export<OnConnection<Http2Write>>(env, exports, "http2Write");
  Export<OnConnection<Http2BytesRead>>(env, exports, "http2BytesRead");
  Export<OnConnection<Http2BytesWritten>>(env, exports, "http2BytesWritten");
  Export<OnConnection<Http2Close>>(env, exports, "http2Close");
  Export<OnConnection<ThenFlush<Http2Receive>>>(env, exports, "http2Receive");
  Export<OnConnection<ThenFlush<Http2Drained>>>(env, exports, "http2Drained");
  Export<OnConnection<ThenFlush<Http2Ping>>>(env, exports, "http2Ping");
  Export<OnConnection<ThenFlush<Http2Respond>>>(env, exports, "http2Respond");
  Export<OnConnection<ThenFlush<Http2End>>>(env, exports, "http2End");
  Export<OnConnection<ThenFlush<Http2Consume>>>(env, exports, "http2Consume");
}

}  // namespace karst
