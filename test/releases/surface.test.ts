/** The public surface may only grow: everything that was recorded of a release is still there. */
import { readFileSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { sleep } from '../../src/verify/waiting.js'
import { folder } from '../cli/kit.js'
import { currentRoot, recordedFolder, releases } from './releases.js'
import { superseded } from './superseded.js'
import { SurfaceProbe, missingFrom, shapeOf } from './surface.js'
import { pdPaths } from './surface-requests.js'

/** For what appears only after a heartbeat. A surface that has shrunk fails after these rounds. */
const rounds = { max: 20, apartMs: 1_500 } as const

t.test('a removed or retyped field is noticed, and an added one is not', async t => {
  const recorded = shapeOf('$', { id: 1, leader: null, peers: [{ role: 'voter' }] })
  const missing = (value: unknown): string[] => missingFrom(new Set(shapeOf('$', value)), recorded)
  t.same(missing({ id: 2, leader: { id: 3 }, peers: [{ role: 'learner', more: true }] }), [])
  t.same(missing({ id: '2', peers: [{}] }), ['$.id: number', '$.leader', '$.peers[].role: string'])
})

t.test(
  'exports, commands, flags, JSON fields, configuration keys, routes, gRPC methods, schemas, metrics, npm scripts and error codes',
  async t => {
    const recordings = new Map(
      readdirSync(join(recordedFolder, 'surface')).map(file => [
        file.replace(/\.txt$/, ''),
        readFileSync(join(recordedFolder, 'surface', file), 'utf8')
          .split('\n')
          .filter(line => line !== '' && !superseded.some(one => one.test(line))),
      ]),
    )
    // A recording has only what its release added, and 0.7.0 added 151 lines.
    for (const release of releases)
      t.ok((recordings.get(release)?.length ?? 0) > (release === '2f1d7745' ? 150 : 1_000), `${release} is recorded`)

    const probe = new SurfaceProbe(currentRoot, folder(t))
    t.teardown(() => probe.close())
    const recorded = [...recordings.values()].flat()
    await probe.probeOnce(recorded)
    await probe.probeCluster()
    for (let round = 0; round < rounds.max; round++) {
      const missing = missingFrom(probe.found, recorded).filter(line => /^(http|route|metric|json ctl) /.test(line))
      if (missing.length === 0) break
      await sleep(rounds.apartMs)
      await probe.probeCluster(pdPaths, missing)
    }
    for (const [name, lines] of recordings) t.same(missingFrom(probe.found, lines), [], `nothing of ${name} is missing`)
  },
)
