/** npm run compat -- record-release names | data COMMIT [PART...]: records a release for the tests of this folder (README.md). */
import { spawnSync } from 'node:child_process'
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { hostname, tmpdir } from 'node:os'
import { join } from 'node:path'
import { tidbProgram } from '../../src/supervisor/tidb-process.js'
import { sleep } from '../../src/verify/waiting.js'
import { recordClusterFolder } from './data-cluster.js'
import { recordDataFolders } from './data-folders.js'
import { loggedKinds, recordLoggedCluster } from './data-logged.js'
import { recordReplicas, replicatedReleases } from './data-replicated.js'
import { recordRestore } from './data-restored.js'
import { recordTenants } from './data-tenants.js'
import { documentedNamesPath, transient } from './documented-names.js'
import { buildPinnedAddon, buildRelease, floorCommit, isSince, releases, type ReleaseName } from './releases.js'
import { SurfaceProbe } from './surface.js'
import { UserDocs } from './user-docs.js'

async function inTemporaryFolder<T>(run: (home: string) => Promise<T>): Promise<T> {
  const home = mkdtempSync(join(tmpdir(), 'karst-record-'))
  return await run(home).finally(() => {
    rmSync(home, { recursive: true, force: true })
  })
}

const probe = (root: string, docs: UserDocs): Promise<Set<string>> =>
  inTemporaryFolder(async home => {
    const surface = new SurfaceProbe(root, home)
    try {
      await surface.probeOnce(docs)
      await sleep(2_000)
      await surface.probeCluster()
      return surface.found
    } finally {
      await surface.close()
    }
  })

/** Keeps the lines that two runs agree on, and that the release's user docs show. */
async function recordNames(root: string): Promise<void> {
  const docs = new UserDocs(root)
  const first = await probe(root, docs)
  const second = await probe(root, docs)
  const lines = [...first].filter(
    line => second.has(line) && docs.shows(line) && !transient.some(pattern => pattern.test(line)),
  )
  writeFileSync(documentedNamesPath, `${lines.sort().join('\n')}\n`)
  console.log(`${documentedNamesPath}: ${lines.length} lines`)
}

/** The recordings of a release, by the name of the part. */
const recordersOf = (release: ReleaseName): [string, (root: string, home: string) => Promise<void>][] =>
  Object.entries({
    folders: (root: string, home: string) => recordDataFolders(release, root, home),
    ...(isSince(release, '30611a33') && {
      ...Object.fromEntries(
        loggedKinds.map(kind => [kind, (root: string, home: string) => recordLoggedCluster(kind, release, root, home)]),
      ),
      cluster: (root: string, home: string) => recordClusterFolder(release, root, home),
    }),
    ...(isSince(release, '41f8f037') && {
      tenants: (root: string, home: string) => recordTenants(release, root, home),
    }),
    ...(isSince(release, '2f1d7745') && {
      restored: (root: string, home: string) => recordRestore(release, root, home),
    }),
    ...(replicatedReleases.includes(release) && {
      replicated: (root: string, home: string) => recordReplicas(release, root, home),
    }),
  })

/** The parts whose stores run on the pinned runtime. */
const pinnedParts = ['folders', 'encrypted', 'restored']

const neutral = { host: 'karst-recorder', folder: '/srv' } as const

/**
 * Nodes, RocksDB and TiDB store the host's name and their own paths, also in compressed and encrypted files. So the recorder runs itself
 * again in namespaces of its own, with a neutral host name and a temporary folder mounted at a neutral path.
 */
async function recordInNamespaces(release: ReleaseName, parts: readonly string[]): Promise<void> {
  buildRelease(release)
  if (isSince(release, '2f1d7745') && parts.some(part => pinnedParts.includes(part))) buildPinnedAddon(release)
  await inTemporaryFolder(async folder => {
    if (parts.includes('folders')) copyFileSync(await tidbProgram(), join(folder, 'tidb-server'))
    const script = `hostname ${neutral.host} && mount --bind "$0" ${neutral.folder} && exec "$@"`
    const { status, error } = spawnSync('unshare', ['-rmu', 'sh', '-c', script, folder, ...process.argv], {
      stdio: 'inherit',
      env: { ...process.env, KARST_TIDB: join(neutral.folder, 'tidb-server') },
    })
    if (error !== undefined) throw new Error('the recorder needs unshare and user namespaces', { cause: error })
    process.exitCode = status ?? 1
  })
}

async function recordData(release: ReleaseName, parts: readonly string[]): Promise<void> {
  const recorders = recordersOf(release).filter(([part]) => parts.length === 0 || parts.includes(part))
  if (recorders.length < parts.length)
    throw new Error(
      `the parts of ${release} are: ${recordersOf(release)
        .map(([part]) => part)
        .join(', ')}`,
    )
  if (hostname() !== neutral.host)
    return await recordInNamespaces(
      release,
      recorders.map(([part]) => part),
    )
  for (const [part, record] of recorders) {
    const home = join(neutral.folder, part)
    mkdirSync(home)
    await record(buildRelease(release), home)
  }
}

const [what, name, ...parts] = process.argv.slice(2)
const release = releases.find(one => one === name)
if (what === 'names' && name === undefined) await recordNames(buildRelease(floorCommit))
else if (what === 'data' && release !== undefined) await recordData(release, parts)
else {
  console.error(
    `usage: npm run compat -- record-release names\n       npm run compat -- record-release data ${releases.join('|')} [PART...]`,
  )
  process.exitCode = 2
}
