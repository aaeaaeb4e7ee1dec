/** npm run compat -- record-release surface|data NAME [PART...]: records a release for the tests of this folder (README.md). */
import { spawnSync } from 'node:child_process'
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { hostname, tmpdir } from 'node:os'
import { join } from 'node:path'
import { tidbProgram } from '../../src/supervisor/tidb-process.js'
import { sleep } from '../../src/verify/waiting.js'
import { recordClusterFolder } from './data-cluster.js'
import { recordDataFolders } from './data-folders.js'
import { loggedKinds, recordLoggedCluster } from './data-logged.js'
import { recordRestore } from './data-restored.js'
import { recordTenants } from './data-tenants.js'
import { buildPinnedAddon, buildRelease, currentRoot, isSince, recordedFolder, releases } from './releases.js'
import type { ReleaseName } from './releases.js'
import { transient } from './superseded.js'
import { SurfaceProbe } from './surface.js'
import { firstReleasePdPaths, pdPaths } from './surface-requests.js'

async function inTemporaryFolder<T>(run: (home: string) => Promise<T>): Promise<T> {
  const home = mkdtempSync(join(tmpdir(), 'karst-record-'))
  return await run(home).finally(() => {
    rmSync(home, { recursive: true, force: true })
  })
}

const probe = (root: string, paths: readonly string[]): Promise<Set<string>> =>
  inTemporaryFolder(async home => {
    const surface = new SurfaceProbe(root, home)
    try {
      await surface.probeOnce()
      await sleep(2_000)
      await surface.probeCluster(paths)
      return surface.found
    } finally {
      await surface.close()
    }
  })

const surfacePath = (name: string): string => join(recordedFolder, 'surface', `${name}.txt`)
const linesOf = (name: string): string[] =>
  existsSync(surfacePath(name)) ? readFileSync(surfacePath(name), 'utf8').split('\n').filter(Boolean) : []

/** Keeps the lines that two runs agree on and that no earlier release has. */
async function recordSurface(name: string, root: string, earlier: readonly string[]): Promise<void> {
  const paths = name === 'e87673d' ? firstReleasePdPaths : pdPaths
  const [first, second] = [await probe(root, paths), await probe(root, paths)]
  const known = new Set(earlier.flatMap(linesOf))
  const lines = [...first].filter(
    line => second.has(line) && !known.has(line) && !transient.some(pattern => pattern.test(line)),
  )
  writeFileSync(surfacePath(name), `${lines.sort().join('\n')}\n`)
  console.log(`${surfacePath(name)}: ${lines.length} lines`)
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
  })

const neutral = { host: 'karst-recorder', folder: '/srv' } as const

/**
 * Nodes, RocksDB and TiDB store the host's name and their own paths, also in compressed and encrypted files. So the recorder runs itself
 * again in namespaces of its own, with a neutral host name and a temporary folder mounted at a neutral path.
 */
async function recordInNamespaces(release: ReleaseName, needsTidb: boolean): Promise<void> {
  buildRelease(release)
  if (isSince(release, '2f1d7745')) buildPinnedAddon(release)
  await inTemporaryFolder(async folder => {
    if (needsTidb) copyFileSync(await tidbProgram(), join(folder, 'tidb-server'))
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
  if (hostname() !== neutral.host) return await recordInNamespaces(release, recorders[0]![0] === 'folders')
  for (const [part, record] of recorders) {
    const home = join(neutral.folder, part)
    mkdirSync(home)
    await record(buildRelease(release), home)
  }
}

const [what, name, ...parts] = process.argv.slice(2)
const release = releases.find(one => one === name)
if (what === 'surface' && name === 'unreleased') await recordSurface(name, currentRoot, releases)
else if (what === 'surface' && release !== undefined)
  await recordSurface(release, buildRelease(release), releases.slice(0, releases.indexOf(release)))
else if (what === 'data' && release !== undefined) await recordData(release, parts)
else {
  console.error(
    `usage: npm run compat -- record-release surface|data ${releases.join('|')} [PART...]\n       npm run compat -- record-release surface unreleased`,
  )
  process.exitCode = 2
}
