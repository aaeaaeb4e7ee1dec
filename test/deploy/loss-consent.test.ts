import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { lossConsentScript, withLossConsent } from '../../src/deploy/loss-consent.js'
import { planLines, type Plan } from '../../src/deploy/steps.js'
import type { Host } from '../../src/deploy/topology.js'
import { folder } from '../cli/kit.js'

t.test('the consent goes into the folders of stores and PD members, and nowhere else', async t => {
  const root = folder(t)
  for (const dir of ['a disk/store-1', 'a disk/store-2', 'a disk/other', 'adopted']) {
    mkdirSync(join(root, dir), { recursive: true })
    if (!dir.endsWith('other')) writeFileSync(join(root, dir, 'STORE.json'), '')
  }
  mkdirSync(join(root, 'pd'))
  writeFileSync(join(root, 'pd/PD.json'), '')
  execFileSync('sh', ['-ec', lossConsentScript(['a disk', 'adopted', 'pd', 'missing'].map(dir => join(root, dir)))])
  t.strictSame(
    readdirSync(root, { recursive: true, encoding: 'utf8' })
      .filter(path => path.endsWith('ACCEPT_DATA_LOSS'))
      .sort(),
    ['a disk/store-1', 'a disk/store-2', 'adopted', 'pd'].map(dir => `${dir}/ACCEPT_DATA_LOSS`),
  )
})

t.test('only the nodes that start get it, directly before their start', async t => {
  const [one, other] = ['10.0.0.1', '10.0.0.2'].map(address => ({ address }) as Host) as [Host, Host]
  const stages: Plan['stages'] = [
    [{ kind: 'start', host: one, service: 'pd' }],
    [{ kind: 'start', host: other, service: 'node' }],
  ]
  t.match(planLines(withLossConsent({ stages } as Plan)), [
    /^10.0.0.1: let PD start from an earlier copy/,
    /^10.0.0.1: start PD$/,
    /^10.0.0.2: let the stores start from earlier copies/,
    /^10.0.0.2: start the node$/,
  ])
})
