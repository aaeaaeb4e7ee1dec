/** A cluster in virtual time whose backup directory a test can exchange. */
import type { Test } from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import type { StreamBackupTaskInfo } from '../../src/kvproto/generated/backup.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { keyBytes, keysOfTask } from '../../src/logbackup/etcd-keys.js'
import { putOp } from '../../src/pd/api.js'
import { Bucket } from '../../src/sim/log-backup/bucket.js'
import { play, type Cluster, type Shape } from '../pd/cluster-kit.js'
import { SimLog } from './kit.js'

export type Files = ReadonlyMap<string, Uint8Array>

export const directory = { local: { path: '/backups' } }
export const put = (c: Cluster, key: string): Promise<unknown> =>
  c.client().transact(txn => Promise.resolve(txn.put(key, 'v')))

/** A location, and what the stores see instead of it while it is not mounted. */
export class Mounts {
  readonly log = new SimLog()
  #other: Bucket | undefined
  #isMisled = false

  readonly host: SimLog['host'] = (env, c) => {
    const real = this.log.host(env, c)
    const other = (this.#other ??= new Bucket(c, c.random.fork('other'))).hostOf(env, this.log.settings)
    const openStorage: typeof real.openStorage = async (...args) => {
      const right = await real.openStorage(...args)
      const wrong = await other.openStorage(...args)
      const current = (): typeof right => (this.#isMisled ? wrong : right)
      return {
        read: (...request) => current().read(...request),
        write: (...request) => {
          this.beforeWrite?.(request[0])
          return current().write(...request)
        },
        close: () => {},
      }
    }
    return { ...real, openStorage }
  }
  beforeWrite: ((path: string) => void) | undefined

  get strayWrites(): number {
    return this.#other!.writes.length
  }

  get strayPaths(): string[] {
    return this.#other!.writes.map(({ path }) => path)
  }

  /** Every request fails until this time, whichever directory is mounted. */
  failUntil(atMs: number): void {
    for (const bucket of [this.log.bucket, this.#other!]) bucket.downUntilMs = atMs
  }

  mount(files: Files): void {
    this.#other!.files.clear()
    for (const [path, bytes] of files) this.#other!.files.set(path, bytes)
    this.#isMisled = true
  }

  restore(): void {
    this.#isMisled = false
  }
}

/** @param isWriteOnce  the layout of a log that the script starts */
export function withMounts(
  t: Test,
  shape: Partial<Shape>,
  script: (c: Cluster, mounts: Mounts) => Promise<void>,
  isWriteOnce = false,
): Promise<void> {
  const mounts = new Mounts()
  mounts.log.isWriteOnce = isWriteOnce
  return play(t, { members: 1, stores: 3, logBackup: mounts.host, ...shape }, c => {
    mounts.log.bucket.files.set('location.json', utf8('{}'))
    return script(c, mounts)
  })
}

export async function restart(c: Cluster, ...names: string[]): Promise<void> {
  for (const name of names) c.kill(name)
  await Promise.all(names.map(name => (name.startsWith('pd') ? c.startMember(name) : c.startStore(name))))
}

export async function startBrTask(c: Cluster): Promise<void> {
  const keys = keysOfTask('pitr')
  const task = { storage: directory, startTs: await c.pd.tso(1) }
  const info = codecOf<StreamBackupTaskInfo>('backup.StreamBackupTaskInfo').encode(task)
  const success = [
    putOp({ key: keyBytes(keys.info), value: info }),
    putOp({ key: keyBytes(`${keys.ranges}t`), value: utf8('u') }),
  ]
  await c.members.get(c.leader)!.etcd.txn({ compare: [], success, failure: [] })
}

/** The start of the file that `br log start` writes. */
export const backupmeta = (clusterId: bigint): Uint8Array => {
  const bytes = [0x08]
  for (let rest = clusterId; rest > 0n; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | (rest > 0x7fn ? 0x80 : 0))
  return Uint8Array.of(...bytes, 0x12, 0)
}
