import { addon } from '../../src/engine/native.js'

export function rocksdbIsAtLeast(major: number, minor: number): boolean {
  const [ownMajor = 0, ownMinor = 0] = addon.rocksdbVersion().split('.').map(Number)
  return ownMajor === major ? ownMinor >= minor : ownMajor > major
}
