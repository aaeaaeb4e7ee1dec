/** What commands and their steps act through, so that tests can put a model in its place. */
import type { LiveCluster } from './live-cluster.js'
import type { RenderedFile } from './render.js'
import type { Remote } from './ssh.js'
import type { State } from './state.js'
import type { Host } from './topology.js'

/** Everything outside the cluster's folder that the commands touch. */
export interface World {
  readonly remote: Remote
  readonly cluster: LiveCluster
  /** Whether this command still excludes those of other operators (host-locks.ts). */
  readonly holdsLocks: () => boolean
  /** Who runs the command, for the event history. */
  readonly author: string
  readonly nowMs: () => number
  readonly sleep: (ms: number) => Promise<void>
  /** Reports progress. */
  readonly say: (text: string) => void
}

/** What a `Task` may use. */
export interface StepContext {
  readonly world: World
  readonly force: boolean
  readonly state: () => State
  /** Saves a change of the state. */
  readonly update: (change: Partial<State>) => void
  /** Runs a script as root while this command holds its locks, and reports the output. */
  readonly script: (host: Host, script: string) => Promise<void>
  /** Replaces files on a host that has karst's package, and raises the serial. */
  readonly configure: (host: Host, files: readonly RenderedFile[]) => Promise<void>
  /** Repeats `attempt` until it neither returns a list of obstacles nor throws a CommandError, for at most --timeout. */
  readonly until: (what: string, attempt: () => Promise<unknown>) => Promise<void>
}
