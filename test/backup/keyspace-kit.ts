/** A site with two tenants and a log, for the tests of `karst backup restore --keyspace`. */
import { BackupError } from '../../src/backup/errors.js'
import {
  abandonKeyspace,
  restoreToAbandon,
  type KeyspaceOptions,
  type RestoredKeyspace,
} from '../../src/backup/keyspace/restore.js'
import { fetchRegistry } from '../../src/backup/registry.js'
import { removeKeyspace } from '../../src/backup/remove-keyspace.js'
import type { KarstClient } from '../../src/client/client.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { work, type Site } from '../../src/sim/disaster/site.js'
import { addTenant, openSite } from './site-kit.js'

export const at = (ts: Ts): KeyspaceOptions['to'] => ({ fromTs: ts, toTs: ts })
export const shop = { ...work, withMetadata: true, keyspace: 'shop' }
export const granted = (name: string): string => `${name} enabled ${name}-app read-write`

export async function rowsOf(client: KarstClient): Promise<string> {
  const texts = (rows: readonly { key: Uint8Array; value: Uint8Array }[]): string[] =>
    rows.map(({ key, value }) => `${fromUtf8(key)}=${fromUtf8(value)}`)
  const raw = []
  for await (const row of client.raw.scan({ prefix: '' })) raw.push(row)
  return [...texts(await client.snapshot().scan().toArray()), ...texts(raw).map(text => `raw:${text}`)].join(' ')
}
export const write = (site: Site, rows: Readonly<Record<string, string | null>>, name = 'shop'): Promise<unknown> =>
  site.use(name, client =>
    client.transact(txn => {
      for (const [key, value] of Object.entries(rows)) value === null ? txn.delete(key) : txn.put(key, value)
    }),
  )
export async function remove(site: Site, name: string): Promise<void> {
  await site.operate('remove', async link => {
    const { keyspace } = await link.pd.changeKeyspace({ action: 'disabled', name })
    await removeKeyspace(link, keyspace, { registry: await fetchRegistry(link), ignoresFeeds: true, timeoutMs: 10_000 })
  })
}
export async function restore(site: Site, options: Partial<KeyspaceOptions>, source = site): Promise<RestoredKeyspace> {
  const restored = await site.restore(source, { ...shop, ...options })
  if (restored instanceof Error) throw restored
  return restored as RestoredKeyspace
}
export const abandon = (site: Site): Promise<string[]> =>
  site.operate(
    'abandon',
    async link => await abandonKeyspace(link, (await restoreToAbandon(link, site.storage, undefined))!),
  )
export const problemsOf = (site: Site): Promise<string> =>
  site.operate('status', async ({ pd }) =>
    (await pd.getHealth()).problems
      .flatMap(({ kind, text }) => (/^(gc|restore|backup)/.test(kind) ? text : []))
      .join('\n'),
  )
/** Makes the download of data files fail. @returns a function that ends that */
export function breakDownloads({ storage }: Site): () => void {
  const read = storage.read.bind(storage)
  storage.read = path =>
    path.endsWith('.gz') ? Promise.reject(new BackupError('StorageUnavailable', path)) : read(path)
  return () => void (storage.read = read)
}

export const atBase = 'a=0 b=0 old/1=0 raw:r=base'
export const atPoint = 'a=2 c=1 old/2=1 raw:r=base'
export const atEnd = 'a=mistake old/2=1 raw:r=later'

/** `shop` (1) has a base and a log with puts, deletes and a destruction. `mail` (2) is its neighbour. */
export async function openShop(
  pd?: Parameters<typeof openSite>[1],
): Promise<{ readonly site: Site; readonly base: string; readonly pointTs: Ts }> {
  const site = await openSite(undefined, pd)
  for (const name of ['shop', 'mail']) await addTenant(site, name)
  await write(site, { a: '0', b: '0', 'old/1': '0' })
  await write(site, { a: 'mail' }, 'mail')
  await site.use('shop', client => client.raw.put('r', 'base'))
  await site.startLog()
  const base = await site.takeBase()
  await write(site, { a: '1', b: null, c: '1' })
  await site.use('shop', client => client.destroyKeys({ prefix: 'old/' }, { only: 'txn', timeoutMs: 20_000 }))
  await write(site, { a: '2', 'old/2': '1' })
  await write(site, { z: 'mail' }, 'mail')
  await site.world.now()
  const pointTs = await site.world.now()
  await write(site, { a: 'mistake', c: null })
  await site.use('shop', client => client.raw.put('r', 'later'))
  await site.catchUp()
  return { site, base, pointTs }
}
