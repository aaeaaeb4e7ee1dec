/** Runs many commands of a release in one process, because starting a process costs far more than most commands. */
import { fork } from 'node:child_process'
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import type { Run } from './nodes.js'

export interface SessionRequest { readonly args: readonly string[]; readonly wantsTree: boolean }

/** For commands that return, one at a time. A `--timeout` stays in force for later commands that have none. */
export class CliSession {
  readonly #child: ChildProcess
  readonly #exited: Promise<unknown[]>

  /** @param home  the working directory, and the home folder for the default cluster secret */
  constructor(root: string, home: string) {
    this.#child = fork(new URL('cli-worker.js', import.meta.url), [root],
      { cwd: home, env: { ...process.env, HOME: home }, execArgv: [], stdio: ['ignore', 'ignore', 'inherit', 'ipc'] })
    this.#exited = once(this.#child, 'exit')
  }

  run(args: readonly string[]): Promise<Run> { return this.#send({ args, wantsTree: false }) }

  /** @returns standard output @throws Error unless the exit code is 0 */
  async mustRun(args: readonly string[]): Promise<string> {
    const { code, out, err } = await this.run(args)
    if (code !== 0) throw new Error(`karst ${args.join(' ')} exited with ${code}: ${out}${err}`)
    return out
  }

  /** One line per subcommand, alias, argument, flag and choice. Empty if the release lacks the command. */
  async tree(command: string): Promise<string[]> { return (await this.#send({ args: [command], wantsTree: true })).out.split('\n').filter(Boolean) }

  async close(): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.#exited
  }

  async #send(request: SessionRequest): Promise<Run> {
    this.#child.send(request)
    const [run] = await Promise.race([once(this.#child, 'message'), this.#exited.then(() => [])]) as [Run?]
    if (run === undefined) throw new Error(`karst ${request.args.join(' ')} ended its process with ${this.#child.exitCode ?? this.#child.signalCode}`)
    return run
  }
}
