/** A folder of `karst cluster`. The release's own commands write it, while they deploy to the release's model of hosts. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type * as folders from '../../src/deploy/folder.js'
import type { Service } from '../../src/deploy/layout.js'
import type * as operations from '../../src/deploy/operations.js'
import type * as models from '../deploy/model.js'
import { pack } from './archive.js'
import { manifestOf } from './releases.js'
import type { ReleaseName } from './releases.js'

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
  const load = async <T>(path: string): Promise<T> => (await import(pathToFileURL(join(root, 'dist', path)).href)) as T
  const { Model, release: packageOf } = await load<typeof models>('test/cli/cluster/model.js')
  const { ClusterFolder } = await load<typeof folders>('src/cli/cluster/folder.js')
  const { deploy } = await load<typeof operations>('src/cli/cluster/operations.js')
  const [model, version] = [new Model(join(home, 'karst-cluster'), 3, true), `${manifestOf(root).version}-1`]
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
