import type { ServerError } from '../../common/errors.js'
import { ok } from '../../common/result.js'
import type { Result } from '../../common/result.js'
import { defaultHostParents } from '../../meta/nodes.js'
import { hasFeature } from '../../wire/features.js'
import type { PdConfig } from '../config.js'
import type { ClusterState, CommandResult } from '../core/cluster-state.js'
import type { PdCommand } from '../core/commands.js'
import type { NodeChange } from '../core/stores/node-state.js'
import type { NodeView } from '../core/stores/nodes.js'
import { evictionOf } from '../core/schedule/scheduler-names.js'

export interface NodeKeeperPort {
  readonly config: PdConfig
  readonly state: () => ClusterState
  readonly notLeader: () => ServerError
  readonly propose: (command: PdCommand, done: (result: CommandResult | undefined) => void) => void
  readonly onChanged: () => void
}

type Done = (error: ServerError | undefined) => void

const hostParentsMax = 64
const busy: ServerError = { kind: 'ServerIsBusy', reason: 'another change of a node is in progress', backoffMs: 50 }

/**
 * The labels that tell hosts of one name apart: those before `host` in any of the lists of location labels. A list without
 * `host` counts whole, except for labels that another list has below `host`.
 */
export function hostParentsOf(lists: readonly (readonly string[])[]): readonly string[] {
  const below = new Set(lists.flatMap(list => (list.includes('host') ? list.slice(list.indexOf('host')) : [])))
  return [...new Set([...lists.flat(), ...defaultHostParents])]
    .filter(name => !below.has(name))
    .slice(0, hostParentsMax)
}

/** Proposes the changes of nodes (core/node-state.ts). Runs on PD's leader. */
export class NodeKeeper {
  readonly #port: NodeKeeperPort
  #isChanging = false
  /** The rules whose location labels the replicated state is known to have. */
  #checkedRules: PdConfig['rules']

  constructor(port: NodeKeeperPort) {
    this.#port = port
  }

  get #hasNodeState(): boolean {
    return hasFeature(this.#port.state().features, 'nodeState')
  }

  /** Replicates the labels above `host` when this leader's settings or the placement rules give others. */
  onTick(): void {
    const { config, state } = this.#port
    if (!this.#hasNodeState || config.rules === this.#checkedRules) return
    const ofRules = [...state().placement.rules.values()].map(rule => rule.locationLabels)
    const labels = hostParentsOf([config.locationLabels, ...ofRules])
    if (labels.join() === state().hostParents.join()) this.#checkedRules = config.rules
    else
      this.propose(
        checked => checked(ok([{ kind: 'changeNodes', change: { kind: 'hostParents', labels } }])),
        () => {},
      )
  }

  /** The commands for a change. Until every node is upgraded, they change each store separately. */
  commandsOf(kind: Exclude<NodeChange['kind'], 'hostParents'>, { stores }: NodeView): readonly PdCommand[] {
    if (this.#hasNodeState) return [{ kind: 'changeNodes', change: { kind, storeId: stores[0]!.storeId } }]
    return stores.map(({ storeId }): PdCommand => {
      if (kind === 'remove') return { kind: 'setStoreState', storeId, state: 'offline' }
      const name = evictionOf(storeId)
      return {
        kind: 'changeScheduling',
        change: kind === 'beginMaintenance' ? { kind: 'add', name, start: '', end: '' } : { kind: 'remove', name },
      }
    })
  }

  /**
   * Checks and proposes one change at a time, so that each check sees all earlier changes. That also holds across leaders,
   * because a new leader applies the log before it serves.
   * @param check  passes on the commands, or why the change is refused
   */
  propose(check: (checked: (result: Result<readonly PdCommand[], ServerError>) => void) => void, done: Done): void {
    if (this.#isChanging) return done(busy)
    this.#isChanging = true
    check(result => {
      if (result.ok) return this.#proposeAll(result.value, done)
      this.#isChanging = false
      done(result.error)
    })
  }

  #proposeAll(commands: readonly PdCommand[], done: Done): void {
    let left = commands.length
    let error: ServerError | undefined
    for (const command of commands) {
      this.#port.propose(command, result => {
        error ??= result === undefined ? this.#port.notLeader() : result.ok ? undefined : result.error
        if (--left > 0) return
        this.#isChanging = false
        this.#port.onChanged()
        done(error)
      })
    }
  }
}
