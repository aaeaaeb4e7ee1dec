/** The client's side of a SOCKS5 CONNECT (RFC 1928), with the user name and password of RFC 1929. */
import { isIPv4 } from 'node:net'
import type { Destination } from './proxies.js'

/** Sends bytes to the proxy, and reads exactly `count` bytes of its response. */
export type Exchange = (bytes: readonly number[], count: number) => Promise<Buffer>

const [version, passwordVersion, connectCommand] = [5, 1, 1]
const method = { none: 0, password: 2 } as const
const addressType = { ipv4: 1, name: 3, ipv6: 4 } as const

function counted(text: string): number[] {
  const bytes = Buffer.from(text)
  if (bytes.length > 255) throw new Error('SOCKS5 allows 255 bytes for a host name, a user name or a password')
  return [bytes.length, ...bytes]
}

/** The proxy resolves the host's name, as it does for BR. */
export async function connectBySocks(
  exchange: Exchange,
  { host, port }: Destination,
  user: string,
  password: string,
): Promise<void> {
  const methods: number[] = user === '' ? [method.none] : [method.none, method.password]
  const [theirs, chosen] = await exchange([version, methods.length, ...methods], 2)
  if (theirs !== version || !methods.includes(chosen!))
    throw new Error('the SOCKS5 proxy accepts none of the offered kinds of login')
  if (chosen === method.password) {
    const [, status] = await exchange([passwordVersion, ...counted(user), ...counted(password)], 2)
    if (status !== 0) throw new Error('the SOCKS5 proxy refuses the user name or the password')
  }
  const address = isIPv4(host)
    ? [addressType.ipv4, ...host.split('.').map(Number)]
    : [addressType.name, ...counted(host)]
  const [, reply, , type, first] = await exchange([version, connectCommand, 0, ...address, port >> 8, port & 255], 5)
  // The SDK retries an error with this code. Reply 2 means that the proxy's rules forbid the connection.
  const temporary = reply !== 2 && { code: 'ECONNREFUSED' }
  if (reply !== 0) throw Object.assign(new Error(`the SOCKS5 proxy cannot connect (reply ${reply})`), temporary)
  // Skip the rest of the proxy's own address, and its port.
  await exchange([], (type === addressType.ipv4 ? 3 : type === addressType.ipv6 ? 15 : first!) + 2)
}
