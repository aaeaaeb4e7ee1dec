/** Chooses the proxy for a server by the rules of Go's net/http, so that a store takes the same route as BR. */
import { BlockList, isIP } from 'node:net'

export type Variables = Readonly<Record<string, string | undefined>>

export interface Destination {
  readonly isTls: boolean
  /** An IPv6 address has no brackets. */
  readonly host: string
  readonly port: number
}

export const isSocks = ({ protocol }: URL): boolean => protocol.startsWith('socks')

const loopback = ['127.0.0.0/8', '::1']

/** @returns undefined for a direct connection. */
export function proxyFor(destination: Destination, variables: Variables): URL | undefined {
  const variable = (name: string): string =>
    [variables[name], variables[name.toLowerCase()]].find(value => value !== undefined && value !== '') ?? ''
  const given = variable(destination.isTls ? 'HTTPS_PROXY' : 'HTTP_PROXY')
  const url = given.includes('://') ? given : `http://${given}`
  if (!/^(https?|socks5h?):/i.test(url) || !URL.canParse(url) || destination.host === 'localhost') return undefined
  const exceptions = [...loopback, ...variable('NO_PROXY').toLowerCase().split(',')]
  return exceptions.some(entry => covers(entry.trim(), destination)) ? undefined : new URL(url)
}

/** @param entry  of NO_PROXY: `*`, a subnet, or an address or a domain with an optional port */
function covers(entry: string, { host, port }: Destination): boolean {
  if (entry === '*') return true
  const [, network, bits] = /^(.+)\/(\d+)$/.exec(entry) ?? []
  if (network !== undefined) return isInSubnet(host, network, Number(bits))
  const [, name = entry, onlyPort] = /^\[(.+)\]:(\d+)$/.exec(entry) ?? /^([^:]+):(\d+)$/.exec(entry) ?? []
  if (name === '' || (onlyPort !== undefined && Number(onlyPort) !== port)) return false
  if (isIP(name) !== 0 || isIP(host) !== 0) return isInSubnet(host, name)
  // A leading `.` or `*.` leaves out the domain itself.
  const domain = name.replace(/^\*\./, '.')
  return domain.startsWith('.') ? host.endsWith(domain) : `.${host}`.endsWith(`.${domain}`)
}

const familyOf = (address: string): 'ipv4' | 'ipv6' => (isIP(address) === 4 ? 'ipv4' : 'ipv6')

function isInSubnet(host: string, network: string, bits?: number): boolean {
  const bitsMax = isIP(network) === 4 ? 32 : 128
  if (isIP(host) === 0 || isIP(network) === 0 || (bits ?? 0) > bitsMax) return false
  const subnet = new BlockList()
  subnet.addSubnet(network, bits ?? bitsMax, familyOf(network))
  return subnet.check(host, familyOf(host))
}
