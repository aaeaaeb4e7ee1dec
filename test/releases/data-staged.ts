/** The staged files of a recording: one that was ingested just before the store was killed, and one that still waits for its ingest. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type {
  ImportSSTService,
  SSTMeta,
  WriteRequest,
  WriteResponse,
} from '../../src/kvproto/generated/import_sstpb.js'
import type { Context } from '../../src/kvproto/generated/kvrpcpb.js'
import { codecOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { bytes, text } from '../gateway/etcd/etcd-client.js'
import { answersOf, GrpcClient } from '../gateway/grpc-client.js'
import { OpenEndpoint } from '../gateway/open-endpoint.js'
import { scanTidb, stagedPrefix, type Rows } from './stored-contents.js'

const rowsOf = (name: string): Rows => [
  [`${stagedPrefix}${name}/long`, name.repeat(500)],
  [`${stagedPrefix}${name}/short`, name],
]
export const stagedRows = { ingested: rowsOf('ingested'), waiting: rowsOf('waiting') }

interface Importer {
  readonly sst: GrpcClient<ImportSSTService>
  readonly context: Sent<Context>
  readonly commitTs: bigint
}

async function withImporter(pdAddress: string, run: (importer: Importer) => Promise<void>): Promise<void> {
  const endpoint = await OpenEndpoint.at(pdAddress)
  const sst = new GrpcClient<ImportSSTService>(endpoint.store.address, 'import_sstpb.ImportSST')
  try {
    await run({
      sst,
      context: { ...(await endpoint.contextOf(bytes(stagedPrefix))), apiVersion: 0 },
      commitTs: await endpoint.timestamp(),
    })
  } finally {
    sst.close()
    endpoint.close()
  }
}

async function stage({ sst, context: { regionId, regionEpoch }, commitTs }: Importer, rows: Rows): Promise<SSTMeta> {
  const stream = sst.stream('Write')
  const codec = codecOf<WriteRequest>('import_sstpb.WriteRequest')
  stream.write(codec.encode({ meta: { uuid: randomBytes(16), regionId, regionEpoch } }))
  stream.end(
    codec.encode({
      batch: { commitTs, pairs: rows.map(([key, value]) => ({ key: bytes(key), value: bytes(value) })) },
    }),
  )
  const [response] = await answersOf<WriteResponse>(stream, 'import_sstpb.WriteResponse', Infinity)
  assert.equal(response!.error, undefined)
  return response!.metas[0]!
}

async function ingest({ sst, context }: Importer, meta: SSTMeta): Promise<void> {
  assert.equal((await sst.call('MultiIngest', { context, ssts: [meta] })).error, undefined)
}

/** staged.json has what a client must keep of the file that waits. */
export const stageFiles = (pdAddress: string, home: string): Promise<void> =>
  withImporter(pdAddress, async importer => {
    const meta = codecOf<SSTMeta>('import_sstpb.SSTMeta').encode(await stage(importer, stagedRows.waiting))
    writeFileSync(join(home, 'staged.json'), JSON.stringify(Buffer.from(meta).toString('hex')))
    await ingest(importer, await stage(importer, stagedRows.ingested))
  })

export const ingestStagedFile = (pdAddress: string, home: string): Promise<void> =>
  withImporter(pdAddress, async importer => {
    const meta = Buffer.from(JSON.parse(readFileSync(join(home, 'staged.json'), 'utf8')) as string, 'hex')
    await ingest(importer, codecOf<SSTMeta>('import_sstpb.SSTMeta').decode(meta))
  })

export async function readStagedRows(pdAddress: string): Promise<Rows> {
  const pairs = await waitFor('the keys of API V1', patienceMs, () => scanTidb(pdAddress), 100)
  return pairs
    .map(({ key, value }): Rows[number] => [text(key), text(value)])
    .filter(([key]) => key.startsWith(stagedPrefix))
}
