/** node:net shortens IPv6 addresses, uWebSockets writes them in full. */
const loopbackAddress = /^((::ffff:)?127\.|::1$|(0000:){7}0001$|(0000:){5}ffff:7f)/
const proxyHeaders = ['forwarded', 'x-forwarded-for', 'x-real-ip', 'via']

type HasHeader = (name: string) => boolean

export const isProxied = (hasHeader: HasHeader): boolean => proxyHeaders.some(hasHeader)

/** Whether an HTTP request comes from this machine, and not through a local proxy that identifies itself. */
export const isFromLoopback = (remoteAddress: string, hasHeader: HasHeader): boolean =>
  loopbackAddress.test(remoteAddress) && !isProxied(hasHeader)

/**
 * The response to a WebSocket upgrade that has an Origin header. Any web page can open a WebSocket to loopback or to a private network, and
 * under TLS its browser presents the user's certificate. But a browser always names the page's origin.
 */
export const originRefusal = {
  status: '403 Forbidden',
  text: "web pages cannot use this port. If this client is not a browser, turn off its library's Origin header",
} as const
