/** Chooses the WebSocket server library: the official uWebSockets.js if the user installed it, then the pinned build, then `ws`. */
import { existsSync, readFileSync, realpathSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { installRoot } from '#package'
import type * as uwebsockets from 'uWebSockets.js'
import type { ListenerLimits } from '../incoming/admission.js'

export type Uws = typeof uwebsockets

/** What `/status` and benchmark output report. */
export interface SocketLibraryStatus {
  readonly library: 'uWebSockets.js' | 'ws'
  /** Whether `ws` is in use only because uWebSockets.js cannot be loaded. */
  readonly fallback: boolean
  readonly reason: string
}

export interface SocketLibrary extends SocketLibraryStatus {
  readonly uws?: Uws
}

const packageName = 'uWebSockets.js'

/**
 * Both builds are installed under the same folder name, and npm nests the pinned one closer to karst when the user adds the official one.
 * So every node_modules folder above `root` is searched, and the name in package.json tells the builds apart.
 */
export function loadUws(root: string): SocketLibrary {
  const require = createRequire(join(root, 'package.json'))
  const folders = (require.resolve.paths(packageName) ?? [])
    .map(parent => join(parent, packageName))
    .filter(folder => existsSync(join(folder, 'package.json')))
  const failures: string[] = []
  for (const build of ['official', 'pinned'] as const) {
    for (const folder of folders) {
      try {
        const { name, version } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as {
          name: string
          version: string
        }
        if ((name === packageName) !== (build === 'official')) continue
        // Load the pinned build's binary directly. Its own entry point would silently substitute an incomplete JavaScript implementation.
        const path =
          build === 'official'
            ? folder
            : join(folder, `binaries/uws_${process.platform}_${process.arch}_${process.versions.modules}.node`)
        if (!existsSync(path))
          throw new Error(`no binary for Node ${process.versions.node} on ${process.platform} ${process.arch}`)
        // Node's own resolution skips symbolic links after a stat of a socket. A binary that is loaded twice crashes at exit.
        const uws = require(realpathSync.native(path)) as Uws
        if (typeof uws.App !== 'function') throw new Error('it exports no App')
        return {
          library: packageName,
          fallback: false,
          reason: [`${build} build ${version}`, ...failures].join('; '),
          uws,
        }
      } catch (error) {
        // The official package blames the Node version in its first line, and gives the real cause, such as an old glibc, in a later one.
        failures.push(`${build} build: ${(error as Error).message.trim().replace(/\s*\n\s*/g, ' ')}`)
      }
    }
  }
  return {
    library: 'ws',
    fallback: true,
    reason: `uWebSockets.js cannot be loaded (${failures.join('; ') || 'it is not installed'})`,
  }
}

let loaded: SocketLibrary | undefined

/** The library that listeners with this `sockets` setting use. */
export function socketLibrary(sockets: ListenerLimits['sockets']): SocketLibrary {
  if (sockets === 'ws') return { library: 'ws', fallback: false, reason: 'chosen' }
  return (loaded ??= loadUws(installRoot))
}

export function socketLibraryStatus(sockets: ListenerLimits['sockets'] = 'auto'): SocketLibraryStatus {
  const { library, fallback, reason } = socketLibrary(sockets)
  return { library, fallback, reason }
}
