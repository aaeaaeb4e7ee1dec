/** What a node advises when it uses `ws` because uWebSockets.js does not load. */
import { spawnSync } from 'node:child_process'

export interface System {
  readonly nodeMajor: number
  /** Such as `2.36`; undefined on a system without glibc. */
  readonly glibc: string | undefined
}

/** An official release, with what its binaries need by its users' reports. karst's tests do not load it. */
const release = { tag: 'v20.67.0', nodeMajor: 26, glibcMinorMin: 38 }
const getconfMsMax = 5_000

let system: System | undefined

/** Node has glibc's version only in its diagnostic report, which looks up the name of every socket's address. */
export function thisSystem(): System {
  const getconf = (): string | null =>
    spawnSync('getconf', ['GNU_LIBC_VERSION'], { encoding: 'utf8', timeout: getconfMsMax }).stdout
  return (system ??= {
    nodeMajor: parseInt(process.versions.node),
    glibc: process.platform === 'linux' ? /^glibc (\d+\.\d+)/.exec(getconf() ?? '')?.[1] : undefined,
  })
}

export function fallbackAdvice({ nodeMajor, glibc }: System = thisSystem()): string {
  const glibcMinor = Number(glibc?.split('.')[1])
  const isSuited = nodeMajor === release.nodeMajor && glibcMinor >= release.glibcMinorMin
  const usual = 'ws serves the same protocol: set sockets = "ws" to use it without this warning'
  if (!isSuited) return usual
  const choice = `The official uWebSockets.js ${release.tag} suits Node ${nodeMajor} and glibc ${glibc}`
  return `${usual}. ${choice} (see docs/reference/installation.md)`
}
