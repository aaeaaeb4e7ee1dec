/** The host of an address or URL, spelled so that equal hosts compare equal. */
export function hostNameOf(address: string): string {
  const authority = address.replace(/^\w+:\/\//, '')
  const isBareIpv6 = !authority.includes('[') && authority.split(':').length > 2
  const url = `http://${isBareIpv6 ? `[${authority}]` : authority}`
  if (!URL.canParse(url)) return authority
  const host = new URL(url).hostname.replace(/\.$/, '')
  const mapped = /^\[::ffff:(\w{1,4}):(\w{1,4})\]$/
    .exec(host)
    ?.slice(1)
    .map(half => Number.parseInt(half, 16))
  if (mapped !== undefined) return mapped.flatMap(half => [half >> 8, half & 0xff]).join('.')
  return host === 'localhost' || host === '[::1]' ? '127.0.0.1' : host
}
