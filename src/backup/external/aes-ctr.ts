import { subtle } from 'node:crypto'

/** Runs on the thread pool, because a file can have hundreds of megabytes. */
export async function applyCtr(key: Uint8Array, counter: Uint8Array, bytes: Uint8Array): Promise<Uint8Array> {
  const imported = await subtle.importKey('raw', key as NodeJS.BufferSource, 'AES-CTR', false, ['encrypt'])
  const algorithm = { name: 'AES-CTR', counter: counter as NodeJS.BufferSource, length: 128 }
  return new Uint8Array(await subtle.encrypt(algorithm, imported, bytes as NodeJS.BufferSource))
}
