/** A folder of `karst cluster`. The release's own commands write it, while they deploy to the release's model of hosts. */
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type * as folders from '../../src/deploy/folder.js'
import type { Service } from '../../src/deploy/layout.js'
import type * as operations from '../../src/deploy/operations.js'
import type * as models from '../deploy/model.js'
import type * as servicesModels from '../deploy/services-model.js'
import { pack } from './archive.js'
import { isSince, manifestOf, moduleOf, type ReleaseName } from './releases.js'

/** hosts.json: what the deployment left on the hosts. */
export interface RecordedHosts {
  readonly atMs: number
  readonly version: string
  readonly hosts: readonly {
    readonly address: string
    readonly disk: string
    readonly services: readonly Service[]
    readonly files: Readonly<Record<string, string>>
  }[]
}

/** Uses every optional key that the template of `karst cluster init` shows, and gives each host a zone. */
const withAllKeys = (template: string): string =>
  template
    .replace(/^# (?!zone|replication)([\w.-]+ = )/gm, '$1')
    .replace(/^\[pd].*/m, '$&\nlog.level = "warn"')
    .replace(/^address = "10\.0\.0\.(\d)"/gm, '$&\nzone = "z$1"')

export async function recordClusterFolder(release: ReleaseName, root: string, home: string): Promise<void> {
  const load = <T>(path: string): Promise<T> => moduleOf<T>(root, path)
  // Releases up to 0.6.0 have this module inside the command line's.
  const module = existsSync(join(root, 'src/deploy')) ? 'deploy' : 'cli/cluster'
  const { Model, release: packageOf } = await load<typeof models>(`test/${module}/model.js`)
  // From 0.6.0 on, the template has a backup job, whose units only this model has.
  const Hosts = isSince(release, '41f8f037')
    ? (await load<typeof servicesModels>(`test/${module}/services-model.js`)).ServicesModel
    : Model
  const { ClusterFolder } = await load<typeof folders>(`src/${module}/folder.js`)
  const { deploy } = await load<typeof operations>(`src/${module}/operations.js`)
  const model = new Hosts(join(home, 'karst-cluster'), 3, true)
  const version = `${manifestOf(root).version}-1`
  const run = (): Promise<boolean> =>
    deploy({ ...model.session, folder: new ClusterFolder(model.path) }, packageOf(version), [])
  model.edit(withAllKeys)
  await run()
  model.host(1).disk = model.host(1).disk.replace('empty', 'node')
  // A PD member that is not one of the founders.
  model.edit(text => `${text}\n[[host]]\naddress = "10.0.0.4"\nzone = "z1"\nservices = ["pd", "node"]\n`)
  await run()
  const recorded: RecordedHosts = {
    atMs: Date.now(),
    version,
    hosts: [...model.hosts.values()].map(({ address, disk, running, files }) => ({
      address,
      disk,
      services: [...running.keys()],
      files: Object.fromEntries(files),
    })),
  }
  writeFileSync(join(home, 'hosts.json'), JSON.stringify(recorded))
  pack(`${release}-cluster`, home, /^(karst-cluster\/|hosts\.json$)/)
}
