/** Every name that the previous release's user docs show still exists, unless CHANGELOG.md names it. */
import t from 'tap'
import { sleep } from '../../src/verify/waiting.js'
import { folder } from '../cli/kit.js'
import { changelogSpans } from './changelog.js'
import { documentedNames, unexplained } from './documented-names.js'
import { currentRoot } from './releases.js'
import { SurfaceProbe, missingFrom, shapeOf } from './surface.js'

/** For what appears only after a heartbeat. A surface that has shrunk fails after these rounds. */
const rounds = { max: 20, apartMs: 1_500 } as const

t.test('a removed or retyped field is noticed, and an added one is not', async t => {
  const recorded = shapeOf('$', { id: 1, leader: null, peers: [{ role: 'voter' }] })
  const missing = (value: unknown): string[] => missingFrom(new Set(shapeOf('$', value)), recorded)
  t.same(missing({ id: 2, leader: { id: 3 }, peers: [{ role: 'learner', more: true }] }), [])
  t.same(missing({ id: '2', peers: [{}] }), ['$.id: number', '$.leader', '$.peers[].role: string'])
})

t.test('the changelog explains only the lines that it names', async t => {
  const named = [
    'config store server.slots: integer',
    'metric pd karst_ahead_ms: gauge',
    'metric pd karst_ahead_ms{member}',
    'cli karst ctl store --force',
    'json ctl status $.health: object',
    'json ctl status $.health.level: string',
    'type karst connect().raw.put(2).ttl',
    'wire Hello 3 slots:ulong',
  ]
  const others = [
    'config store server.slots-max: integer',
    'cli karst ctl store --forced',
    'json ctl status $.healthy: boolean',
    'type karst connect().pd.tso',
  ]
  const changelog = ['server.slots = 0', 'ahead_ms', 'karst ctl store --force', 'health', 'options.ttl', 'client.pd']
  t.strictSame(unexplained([...named, ...others], changelog), others)
  t.strictSame(unexplained(named, []), named)
})

t.test('the documented names of the previous release', async t => {
  const recorded = documentedNames()
  const changelog = changelogSpans()
  const kinds = new Set(recorded.map(line => line.split(' ')[0]))
  t.equal([...kinds].join(' '), 'cli config error export grpc http json metric name npm route type wire')

  const probe = new SurfaceProbe(currentRoot, folder(t))
  t.teardown(() => probe.close())
  const missing = (): string[] => unexplained(missingFrom(probe.found, recorded), changelog)
  await probe.probeOnce(recorded)
  await probe.probeCluster()
  for (let round = 0; round < rounds.max; round++) {
    const late = missing().filter(line => /^(http|route|metric|json ctl) /.test(line))
    if (late.length === 0) break
    await sleep(rounds.apartMs)
    await probe.probeCluster(late)
  }
  t.same(missing(), [], "restore these, or name them in this version's section of CHANGELOG.md")
})
