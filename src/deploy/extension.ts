/**
 * How a service other than PD and the nodes takes part in the commands.
 *
 * PD and the nodes hold the data, so their plans are about quorums and maintenance. The services around them need none of that, but each
 * has its own files, checks and signs of health. So an extension adds its own lines to the probe, and its own steps before and after those
 * of the storage. Like every step, they follow from what the hosts have, so a command that is run again continues.
 */
import type { Findings } from './checks.js'
import type { World } from './executor.js'
import type { ClusterFolder } from './folder.js'
import type { DebianPackage } from './scripts.js'
import type { State } from './state.js'
import type { Plan, Survey, Surveyed } from './steps.js'
import type { Host, Topology } from './topology.js'

/** What the operator has asked for. */
export interface Request {
  readonly command: 'deploy' | 'start' | 'stop' | 'restart' | 'reload' | 'upgrade' | 'renew-certificates'
  readonly release?: DebianPackage | undefined
}

export interface ExtensionInput extends Request {
  /** Its `state` is still the one from before this command. Certificates are renewed after the planning, so read them in a step. */
  readonly folder: ClusterFolder
  /** Only for reading: the plan is not approved yet. */
  readonly world: World
  /** The state that the command saves before its first step. */
  readonly state: State
  /** Has only the hosts that the command may change. */
  readonly survey: Survey
  readonly force: boolean
  /** Takes the reasons to refuse the command, and warnings. */
  readonly found: Findings
}

export interface ExtensionPlan {
  /** Stages that run before the first step of the storage. */
  readonly before?: Plan['stages']
  /** Stages that run after its last step, and after the wait for the cluster's health. */
  readonly after?: Plan['stages']
}

export interface StatusInput {
  readonly folder: ClusterFolder
  readonly world: World
  readonly state: State
  /** The hosts that are reachable. */
  readonly hosts: readonly Surveyed[]
  readonly found: Findings
}

export interface ServiceStatus {
  readonly address: string
  readonly service: string
  /** systemd's state; `unknown` if the host is unreachable. */
  readonly state: string
}

export interface Extension {
  /** Read-only shell lines for the probe. `Facts.lines` has their output, by its first word. */
  readonly probe?: (host: Host, topology: Topology) => string
  readonly plan?: (input: ExtensionInput) => ExtensionPlan | Promise<ExtensionPlan>
  readonly status?: (input: StatusInput) => Promise<readonly ServiceStatus[]>
}
