// Datagrams to a unix socket, which Node cannot send: what a service manager is told (sd_notify(3)).
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <cstring>

#include "args.h"
#include "modules.h"

namespace karst {
namespace {

/** `/path`, or `@name` in the abstract namespace. @returns 0 or an errno */
int SendTo(const std::string& address, const std::string& message) {
  sockaddr_un to{};
  to.sun_family = AF_UNIX;
  const bool isAbstract = !address.empty() && address[0] == '@';
  if (address.size() < 2 || address.size() >= sizeof to.sun_path || (address[0] != '/' && !isAbstract)) return EINVAL;
  std::memcpy(to.sun_path, address.data(), address.size());
  if (isAbstract) to.sun_path[0] = '\0';
  // The name of an abstract socket ends with its length, a path with its zero.
  const size_t length = offsetof(sockaddr_un, sun_path) + address.size() + (isAbstract ? 0 : 1);
  const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (fd < 0) return errno;
  const ssize_t sent = sendto(fd, message.data(), message.size(), MSG_NOSIGNAL, reinterpret_cast<sockaddr*>(&to),
                              static_cast<socklen_t>(length));
  const int error = sent < 0 ? errno : 0;
  close(fd);
  return error;
}

/** notify(address, message): 0 when it was taken, else an errno. Never waits. */
napi_value Notify(napi_env env, napi_callback_info info) {
  const Args<2> args(env, info);
  return Int(env, SendTo(args.Text(0), args.Text(1)));
}

}  // namespace

void InitNotify(napi_env env, napi_value exports) { Export<Notify>(env, exports, "notify"); }

}  // namespace karst
