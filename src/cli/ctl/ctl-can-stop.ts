/** `karst ctl can-stop`: whether the cluster keeps serving without a node, a store or a PD member. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Command } from 'commander'
import type { Connection } from '../../client/connect/connection.js'
import { obstacleLists, type Obstacle } from '../../common/obstacles.js'
import { obstaclesToStop, type StopTarget } from '../../health/can-stop.js'
import { exitCodes, usageError } from '../../runtime/process/command-error.js'
import { printAdvice, printJson, printLine, printNote } from '../output.js'
import { timeLeftMs } from '../time-limit.js'
import { idOption, onCluster } from './ctl-cluster.js'

const pollMs = 1_000
const noteAgainMs = 10_000

export function addCanStop(ctl: Command): void {
  ctl
    .command('can-stop')
    .description('check that every quorum survives the stop of a host, a store or a PD member; exits with 1 if not')
    .argument('[node]', "a node's name, id, host label, host name or IP address; includes the PD members on its host")
    .option('--store <id>', 'one store, instead of a node', idOption)
    .option('--member <name>', 'a PD member')
    .option('--wait', 'wait until it is safe to stop, or until --timeout')
    .action(async (node: string | undefined, given: StopTarget & { readonly wait?: true }, command: Command) => {
      const { store, member } = given
      if ((node ?? store ?? member) === undefined) throw usageError('give a node, --store ID or --member NAME')
      if (node !== undefined && store !== undefined) throw usageError('give a node or --store, not both')
      const target = { node, store, member }
      const subject = Object.entries({ node, store, 'PD member': member })
        .flatMap(([kind, name]) => (name === undefined ? [] : `${kind} ${name}`))
        .join(' with ')
      await onCluster(command, async (connection, options) => {
        const first = await obstaclesToStop(connection, target)
        const obstacles = given.wait ? await untilSafe(connection, target, first) : first
        const isSafeToStop = obstacles.length === 0
        if (!isSafeToStop) process.exitCode = exitCodes.failed
        if (options.json) return printJson({ isSafeToStop, ...obstacleLists(obstacles) })
        printLine(`${subject} is ${isSafeToStop ? '' : 'not '}safe to stop`)
        for (const { text } of obstacles) printAdvice(`! ${text}`)
      })
    })
}

/** @returns the last obstacles, if the command's time runs out */
async function untilSafe(
  connection: Connection,
  target: StopTarget,
  first: readonly Obstacle[],
): Promise<readonly Obstacle[]> {
  let obstacles = first
  for (let notedAtMs = -Infinity; obstacles.length > 0 && timeLeftMs() > pollMs;) {
    if (performance.now() - notedAtMs >= noteAgainMs) {
      printNote(`waiting: ${obstacles.map(({ text }) => text).join('; ')}`)
      notedAtMs = performance.now()
    }
    await sleep(pollMs)
    const next = await obstaclesToStop(connection, target).catch((error: unknown) => {
      if (timeLeftMs() > 0) throw error
      return undefined
    })
    // The time limit may have cut that check short, so that it blames a healthy store.
    if (next === undefined || timeLeftMs() === 0) break
    obstacles = next
  }
  return obstacles
}
