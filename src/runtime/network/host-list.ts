import { BlockList, isIP } from 'node:net'

const familyOf = (address: string): 'ipv4' | 'ipv6' => (isIP(address) === 4 ? 'ipv4' : 'ipv6')

/** `10.0.0.7` or `10.0.0.0/24`, and the same for IPv6. undefined: it is neither. */
export function parseNetwork(text: string): { readonly address: string; readonly bits: number } | undefined {
  const [, address = '', prefix] = /^([^/%]+)(?:\/(\d{1,3}))?$/.exec(text) ?? []
  const bitsMax = isIP(address) === 4 ? 32 : 128
  const bits = prefix === undefined ? bitsMax : Number(prefix)
  return isIP(address) === 0 || bits > bitsMax ? undefined : { address, bits }
}

/** @returns whether an IP address lies in one of the networks */
export function hostList(networks: readonly string[]): (address: string) => boolean {
  const list = new BlockList()
  for (const { address, bits } of networks.flatMap(text => parseNetwork(text) ?? []))
    list.addSubnet(address, bits, familyOf(address))
  return address => isIP(address) !== 0 && list.check(address, familyOf(address))
}
