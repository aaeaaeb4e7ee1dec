import type { ServerError } from '../../common/errors.js'
import { ok, type Result } from '../../common/result.js'
import { defaultHostParents } from '../../meta/nodes.js'
import type { PdConfig } from '../config.js'
import type { ClusterState, CommandResult } from '../core/cluster-state.js'
import type { PdCommand } from '../core/commands.js'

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

  /** Replicates the labels above `host` when this leader's settings or the placement rules give others. */
  onTick(): void {
    const { config, state } = this.#port
    if (config.rules === this.#checkedRules) return
    const ofRules = [...state().placement.rules.values()].map(rule => rule.locationLabels)
    const labels = hostParentsOf([config.locationLabels, ...ofRules])
    if (labels.join() === state().hostParents.join()) this.#checkedRules = config.rules
    else
      this.propose(
        checked => checked(ok({ kind: 'changeNodes', change: { kind: 'hostParents', labels } })),
        () => {},
      )
  }

  /**
   * Checks and proposes one change at a time, so that each check sees all earlier changes. That also holds across leaders,
   * because a new leader applies the log before it serves.
   * @param check  passes on the command, or why the change is refused
   */
  propose(check: (checked: (result: Result<PdCommand, ServerError>) => void) => void, done: Done): void {
    if (this.#isChanging) return done(busy)
    this.#isChanging = true
    check(checked => {
      if (!checked.ok) {
        this.#isChanging = false
        return done(checked.error)
      }
      this.#port.propose(checked.value, result => {
        this.#isChanging = false
        this.#port.onChanged()
        done(result === undefined ? this.#port.notLeader() : result.ok ? undefined : result.error)
      })
    })
  }
}
