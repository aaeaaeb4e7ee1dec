import { createHash } from 'node:crypto'
import { KeyRing } from '../../src/engine/key-ring.js'

/** The same key in every process. Ids take turns in having 16, 24 and 32 bytes. */
export const testKey = (id: number): Buffer =>
  createHash('sha256')
    .update(String(id))
    .digest()
    .subarray(0, 16 + 8 * (id % 3))

/** A ring with the keys 1 to `count`. @param current  0: it encrypts nothing */
export function testRing(count: number, current = count): KeyRing {
  const ring = new KeyRing()
  for (let id = 1; id <= count; id++) ring.add(id, testKey(id))
  if (current > 0) ring.use(current)
  return ring
}

/** Brings an engine's tables and MANIFEST under the current key. */
export async function rewriteAll(ring: KeyRing, path: string, stepBytes = 1 << 20): Promise<void> {
  for (const { name, keyId } of await ring.list(path)) {
    if (keyId === ring.currentId || !/\.sst$|^MANIFEST/.test(name)) continue
    while (!(await ring.rewrite(`${path}/${name}`, stepBytes)).isFinished);
  }
}
