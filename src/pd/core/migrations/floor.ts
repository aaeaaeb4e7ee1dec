/**
 * Brings PD's state to the floor (wire/features.ts). A leader whose state lacks a bit of the floor proposes these commands before it
 * serves anything. It needs no survey, because no node below the floor gets through a handshake. That covers a new cluster, one that
 * an older release has stopped, and one of the floor release, which never enables all its bits.
 */
import { floor } from '../../../wire/features.js'
import type { PdCommand } from '../commands.js'
import type { Setting, Tuning } from '../schedule/tuning.js'

interface State {
  readonly features: bigint
  readonly generation: number
  readonly tsoResumeMs: number
  readonly scheduling: { readonly tuning: Tuning }
}

/** The settings whose `auto` meant off in a cluster that was created before 0.6.0. */
const onceOff = ['copysets', 'resourceControl'] as const

/**
 * A leader of 0.8.0 resolves `auto` by these marks. With both it does so as this release does, which matters during a rolling upgrade
 * and after a rollback. Releases from 0.6.0 on wrote the first in a new cluster.
 */
export const autoMarks = { createdWithResourceControl: true, createdWithQuorumRounds: true } as const

/**
 * Propose the settings first. If only the settings are committed, the next leader finds the marks and leaves the settings alone.
 * @param config  the leader's own configuration
 */
export function floorCommands(
  state: State,
  config: Readonly<Record<(typeof onceOff)[number], Setting>>,
): { readonly settings: PdCommand; readonly features: PdCommand } {
  const { settings } = state.scheduling.tuning
  const isNew = state.features === 0n && state.generation === 0
  // Turning these on would move data or throttle SQL, so that remains the operator's decision.
  const staysOff =
    isNew || settings['createdWithResourceControl'] === true
      ? []
      : onceOff.filter(name => (settings[name] ?? config[name]) !== 'on')
  const off = Object.fromEntries(staysOff.map(name => [name, 'off']))
  return {
    settings: { kind: 'changeScheduling', change: { kind: 'configure', settings: { ...autoMarks, ...off } } },
    // Releases before 0.5.0 did not record their ingests. The time is ignored if the cluster records them already.
    features: { kind: 'enableFeatures', features: floor, ...(!isNew && { historySinceMs: state.tsoResumeMs }) },
  }
}
