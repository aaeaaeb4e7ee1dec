/** What a node advises when it uses `ws` because uWebSockets.js does not load. */
import { spawnSync } from 'node:child_process'

export interface System {
  readonly nodeMajor: number
  /** Such as `2.36`; undefined on a system without glibc. */
  readonly glibc: string | undefined
}

/** Official releases, newest first, with what their binaries need by their users' reports. karst's tests load neither. */
const releases = [
  { tag: 'v20.67.0', nodeMajors: [22, 24, 26], glibcMinorMin: 38 },
  { tag: 'v20.52.0', nodeMajors: [20, 22, 23, 24], glibcMinorMin: 36 },
]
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
  const release = releases.find(one => one.nodeMajors.includes(nodeMajor) && glibcMinor >= one.glibcMinorMin)
  const usual = 'ws serves the same protocol: set sockets = "ws" to use it without this warning'
  if (release === undefined) return usual
  const choice = `The official uWebSockets.js ${release.tag} suits Node ${nodeMajor} and glibc ${glibc}`
  return `${usual}. ${choice} (see docs/reference/installation.md)`
}
