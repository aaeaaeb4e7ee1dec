/** node:net shortens IPv6 addresses, uWebSockets writes them in full. */
const loopbackAddress = /^((::ffff:)?127\.|::1$|(0000:){7}0001$|(0000:){5}ffff:7f)/
const proxyHeaders = ['forwarded', 'x-forwarded-for', 'x-real-ip', 'via']

type HasHeader = (name: string) => boolean

export const isProxied = (hasHeader: HasHeader): boolean => proxyHeaders.some(hasHeader)

/** Whether an HTTP request comes from this machine, and not through a local proxy that identifies itself. */
export const isFromLoopback = (remoteAddress: string, hasHeader: HasHeader): boolean =>
  loopbackAddress.test(remoteAddress) && !isProxied(hasHeader)

/** Any web page can open a WebSocket to loopback, but its browser then names an origin. */
export const isLocalUpgrade = (remoteAddress: string, hasHeader: HasHeader): boolean =>
  isFromLoopback(remoteAddress, hasHeader) && !hasHeader('origin')
