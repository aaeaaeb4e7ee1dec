/** `karst cluster reset-sql-password`. */
import { Findings, checkOwner } from '../../deploy/checks.js'
import { addonNames } from '../../deploy/layout.js'
import { carryOut, checkSkipped, survey, type Session } from '../../deploy/session.js'
import { mustState } from '../../deploy/state.js'
import type { Task } from '../../deploy/steps.js'
import { change, hostArgument, type ChangeOptions, type Subcommands } from './subcommand.js'
import { hostsWith } from '../../deploy/topology.js'
import { unitStateOf } from '../../deploy/services/daemon.js'
import { passwordFile, resetPassword } from '../../deploy/services/sql-password.js'

export async function resetSqlPassword(session: Session, skipped: readonly string[] = []): Promise<boolean> {
  const { folder } = session
  const { topology } = folder
  const state = folder.state ?? mustState(folder.path)
  checkSkipped(folder, skipped)
  const surveyed = await survey(
    session,
    hostsWith(topology, 'tidb').filter(({ address }) => !skipped.includes(address)),
  )
  const server = surveyed.hosts.find(({ facts }) => unitStateOf(facts, `${addonNames.tidb}.service`) === 'active')
  const found = new Findings()
  if (server === undefined)
    found.problems.push('no TiDB runs: give a host the service "tidb", and run `karst cluster deploy`')
  else checkOwner(found, server, folder.credentials)
  const steps = (server === undefined ? [] : [server.host]).map(
    (host): Task => ({
      kind: 'task',
      host,
      text: `give SQL's root a new password, and save it in ${passwordFile}. The old one stops working`,
      run: context => resetPassword(context, folder.path, host, topology),
    }),
  )
  return await carryOut(session, { problems: found.problems, warnings: [], state, stages: [steps] }, surveyed, {
    awaitsHealth: false,
  })
}

export function registerResetPassword({ changing }: Subcommands): void {
  changing('reset-sql-password', "give SQL's root a new password, as after the loss of the folder")
    .option('--skip <address>', 'leave this host alone, as while it is down; may be repeated', hostArgument)
    .action((options: ChangeOptions) => change(options, session => resetSqlPassword(session, options.skip), false))
}
