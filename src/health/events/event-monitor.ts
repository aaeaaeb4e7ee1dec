import type { Leadership } from '../../pd/leadership.js'
import type { MemberNode } from '../../pd/member-node.js'
import type { Draft } from './draft.js'

/** The cluster as PD's leader sees it at one moment. */
export interface ClusterView {
  readonly node: MemberNode
  readonly leadership: Leadership
  /** False while a new leader may still lack heartbeats, so that what it has not seen proves nothing. */
  readonly isSettled: boolean
  readonly logBackup: () => { readonly isPaused: boolean } | undefined
}

/** One aspect of the cluster, such as the liveness of each store. A change of its value for a subject is an event. */
export interface EventMonitor {
  /** The names of monitors and subjects, and the values, are stored as the history's conditions. */
  readonly name: string
  /** A new value counts only once it has lasted this long. */
  readonly holdMs?: number
  /**
   * @param recorded  returns a subject's last recorded value
   * @returns each subject with its value, which is undefined if it is not known now. A subject that is left out has the value ''.
   */
  read(view: ClusterView, recorded: (subject: string) => string): readonly (readonly [string, string | undefined])[]
  /** @returns undefined if the change is not worth an event */
  describe(change: { subject: string; before: string; after: string }, view: ClusterView): Draft | undefined
}
