/** npm run compat -- record-release surface|data NAME: records a release for the tests of this folder (README.md). */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { sleep } from '../../src/verify/waiting.js'
import { recordDataFolders } from './data-folders.js'
import { buildRelease, currentRoot, recordedFolder, releases } from './releases.js'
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

const [what, name] = process.argv.slice(2)
const release = releases.find(one => one === name)
if (what === 'surface' && name === 'unreleased') await recordSurface(name, currentRoot, releases)
else if (what === 'surface' && release !== undefined)
  await recordSurface(release, buildRelease(release), releases.slice(0, releases.indexOf(release)))
else if (what === 'data' && release !== undefined)
  await inTemporaryFolder(home => recordDataFolders(release, buildRelease(release), home))
else {
  console.error(
    `usage: npm run compat -- record-release surface|data ${releases.join('|')}\n       npm run compat -- record-release surface unreleased`,
  )
  process.exitCode = 2
}
