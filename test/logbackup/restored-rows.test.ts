/** What the replay of one keyspace adds to the target's own log. Its requests have 4 rows here, so that a region's history overflows. */
import t from 'tap'
import { ClusterLink } from '../../src/backup/cluster-link.js'
import { writeRound } from '../../src/backup/keyspace/write-round.js'
import { Tasks } from '../../src/backup/tasks.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { decodeMetadata } from '../../src/logbackup/format/metadata.js'
import { play } from '../pd/cluster-kit.js'
import { SimLog } from './kit.js'

const entriesOf = (log: SimLog): number =>
  [...log.files]
    .flatMap(([path, bytes]) => (path.endsWith('.meta') ? decodeMetadata(bytes).fileGroups : []))
    .flatMap(({ dataFilesInfo }) => dataFilesInfo)
    .reduce((sum, { numberOfEntries }) => sum + Number(numberOfEntries), 0)

for (const isBehind of [false, true])
  t.test(
    `the log has at most 4 entries for a row, ${isBehind ? 'after a backlog and a restart' : 'if it keeps up'}`,
    t => {
      const log = new SimLog()
      return play(t, { members: 1, stores: 1, pd: { maxReplicas: 1 }, logBackup: log.host }, async c => {
        await log.start(c)
        const link = new ClusterLink({ env: c.env, pd: c.pd, timeoutMs: 60_000, openChannel: c.channel })
        const ports = { link, tasks: new Tasks({ concurrency: 4, bytesPerSecond: 0 }, 0), newTs: () => c.pd.tso(1) }
        const rounds = 2
        const rows = 600
        if (isBehind) log.bucket.downUntilMs = Infinity
        for (let round = 0; round < rounds; round++) {
          const changes = Array.from({ length: rows }, (_, at) => ({
            key: utf8(`x\0\0\0${String(at).padStart(4, '0')}-${round}`),
            value: utf8(at % 10 === 0 ? '' : 'v'),
            isDelete: at % 10 === 0,
          }))
          await writeRound(ports, changes, 4)
        }
        if (isBehind) {
          c.kill('store-1')
          log.bucket.downUntilMs = 0
          await c.startStore('store-1')
        }
        await log.catchUp(c)
        t.equal(Object.keys(await log.rows()).length, 0.9 * rounds * rows)
        const perRow = entriesOf(log) / (rounds * rows)
        t.ok(perRow <= 4, `${perRow} entries`)
      })
    },
  )
