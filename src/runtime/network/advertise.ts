/** The offset from a store's port to its default standard gRPC port, and from a PD member's peer port to its default status port. */
export const secondPortStep = 1_000

const anyHost = /^(0\.0\.0\.0|\[::\]):/

/** True for a wildcard address, which others cannot use to reach this node. */
export const isAnyHost = (address: string): boolean => anyHost.test(address)

/** The address to advertise: the configured one, or else the listening address with its actual port. */
export function advertised(given: string, listening: string): string {
  return given === '' ? listening : given
}

export const portOf = (address: string): number => Number(address.substring(address.lastIndexOf(':') + 1))
export const hostOf = (address: string): string => address.substring(0, address.lastIndexOf(':'))
export const isLoopback = (address: string): boolean => /^(127(\.\d+){1,3}|localhost|\[[0:]+:0*1\]):/i.test(address)

const addressPattern = /^(\[[0-9a-fA-F:]+\]|[A-Za-z0-9_.-]+):(\d{1,5})$/

/** True for `host:port` with a valid port. Port 0 means any free port. */
export function isAddress(text: string): boolean {
  const match = addressPattern.exec(text)
  return match !== null && Number(match[2]) <= 65_535
}

/** `http://host:port` → `host:port`. Plain addresses are unchanged. */
export const withoutScheme = (text: string): string => text.replace(/^https?:\/\//, '').replace(/\/$/, '')
