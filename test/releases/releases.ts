/** The releases whose stored data this tree opens, and how to get a runnable copy of one. */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { packageRoot } from '#package'
import { pinnedNode } from '#scripts/install/pinned-node.mjs'
import type * as karst from '../../src/index.js'

/** Commit ids, oldest first. README.md has their versions. */
export const releases = [
  'e87673d',
  '290b2f5',
  'e0780dfb',
  'f6f19e09',
  '30611a33',
  '41f8f037',
  '2f1d7745',
  '4a1f4840',
] as const
export type ReleaseName = (typeof releases)[number]

/** The previous release: the only one whose nodes, clients and commands work together with this tree's. */
export const floorCommit: ReleaseName = '4a1f4840'

export const isSince = (release: ReleaseName, first: ReleaseName): boolean =>
  releases.indexOf(release) >= releases.indexOf(first)

export const releasesSince = (first: ReleaseName): ReleaseName[] => releases.slice(releases.indexOf(first))

/** The root folder of this tree. Any release is addressed by its root folder, through the entry points in its package.json. */
export const currentRoot = packageRoot
export const recordedFolder = join(currentRoot, 'test/releases')

export interface Manifest {
  readonly version: string
  readonly bin: { readonly karst: string }
  readonly scripts: Readonly<Record<string, string>>
  readonly exports: Readonly<Record<string, string | { readonly default: string; readonly types: string }>>
}

export const manifestOf = (root: string): Manifest =>
  JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as Manifest
export const programOf = (root: string): string => join(root, manifestOf(root).bin.karst)

export interface EntryPoint {
  readonly module: string
  readonly types: string
}

/** The modules that the package exports and their type declarations, by the name that a program imports. */
export function entryPointsOf(root: string): Map<string, EntryPoint> {
  return new Map(
    Object.entries(manifestOf(root).exports).flatMap(([subpath, target]) => {
      if (typeof target === 'string') return []
      return [[`karst${subpath.substring(1)}`, { module: join(root, target.default), types: join(root, target.types) }]]
    }),
  )
}

/** Typed as the current library: the caller must use only what that release has. */
export const libraryOf = async (root: string): Promise<typeof karst> =>
  (await import(pathToFileURL(entryPointsOf(root).get('karst')!.module).href)) as typeof karst

/** An internal module of a release. @param path  below its `dist` folder */
export const moduleOf = async <T>(root: string, path: string): Promise<T> =>
  (await import(pathToFileURL(join(root, 'dist', path)).href)) as T

/**
 * Extracts a release from git history and builds it with its own bootstrap script, once. The builds are cached under
 * $KARST_RELEASES, or dist/releases.
 * @param isPinnedOnly  a separate build without an addon for the system's RocksDB. Its program switches to its own pinned Node.
 * @returns its root folder
 */
export function buildRelease(name: ReleaseName, isPinnedOnly = false): string {
  const builds = process.env.KARST_RELEASES ?? join(currentRoot, 'dist/releases')
  const root = join(builds, isPinnedOnly ? `${name}-pinned` : name)
  const stamp = join(root, '.built')
  if (existsSync(stamp) && readFileSync(stamp, 'utf8') === process.version) return root
  console.log(`building release ${name} in ${root}; this takes a minute or two, once`)
  let archive: Buffer
  try {
    archive = execFileSync('git', ['archive', name], {
      cwd: currentRoot,
      maxBuffer: 256 << 20,
      stdio: ['ignore', 'pipe', 'inherit'],
    })
  } catch (error) {
    throw new Error(`cannot read commit ${name} from git history. Run this in a full clone (git fetch --unshallow).`, {
      cause: error,
    })
  }
  rmSync(root, { recursive: true, force: true })
  mkdirSync(root, { recursive: true })
  execFileSync('tar', ['-x', '-C', root], { input: archive })
  // Biome refuses to format a checkout that contains a second configuration.
  rmSync(join(root, 'biome.json'), { force: true })
  const flags = isPinnedOnly ? ['--pinned'] : []
  // The pinned Node has uv.h in this folder. It is searched last, because it also has the pinned RocksDB's headers.
  const env = {
    ...process.env,
    CPPFLAGS: `${process.env['CPPFLAGS'] ?? ''} -idirafter ${join(process.execPath, '../../include')}`,
  }
  execFileSync(process.execPath, ['scripts/bootstrap.mjs', ...flags], { cwd: root, env, stdio: 'inherit' })
  writeFileSync(stamp, process.version)
  return root
}

/**
 * The release from which an upgrade starts. If this process is on the pinned runtime, the release runs on the one that it shipped with.
 * Otherwise both use the system's RocksDB, because a folder cannot go back to an older one.
 */
export const buildForUpgrade = (name: ReleaseName): string =>
  buildRelease(name, pinnedNode() === process.execPath && isSince(name, '2f1d7745'))

/** Also gives a release's build the pinned Node and RocksDB, which its packages ship from 0.7.0 on. */
export function buildPinnedAddon(name: ReleaseName): void {
  execFileSync(process.execPath, ['scripts/bootstrap.mjs', '--pinned'], { cwd: buildRelease(name), stdio: 'inherit' })
}
