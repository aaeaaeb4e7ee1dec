/** Runs many commands of a release in one process, because starting a process costs far more than most commands. */
import { fork, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'

export interface Run {
  readonly code: number | null
  readonly out: string
  readonly err: string
}
export interface SessionRequest {
  readonly args: readonly string[]
  readonly wantsTree: boolean
}

/** For commands that return, one at a time. With `main.js`, a `--timeout` stays in force for later commands that have none. */
export class CliSession {
  readonly #child: ChildProcess
  readonly #exited: Promise<unknown[]>

  /**
   * @param home  the working directory, and the home folder for the default cluster secret
   * @param main  the module that runs a command line. The bundle's starts each command with fresh module state.
   */
  constructor(root: string, home: string, main: 'main.js' | 'bundle/main.js' = 'main.js') {
    this.#child = fork(new URL('cli-worker.js', import.meta.url), [join(root, 'dist/src/cli', main)], {
      cwd: home,
      env: { ...process.env, HOME: home },
      execArgv: [],
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    })
    this.#exited = once(this.#child, 'exit')
  }

  run(args: readonly string[]): Promise<Run> {
    return this.#send({ args, wantsTree: false })
  }

  /** @returns standard output @throws Error unless the exit code is 0 */
  async mustRun(args: readonly string[]): Promise<string> {
    const { code, out, err } = await this.run(args)
    if (code !== 0) throw new Error(`karst ${args.join(' ')} exited with ${code}: ${out}${err}`)
    return out
  }

  /** One line per subcommand, alias, argument, flag and choice. Empty if the release lacks the command. */
  async tree(command: string): Promise<string[]> {
    return (await this.#send({ args: [command], wantsTree: true })).out.split('\n').filter(Boolean)
  }

  async close(): Promise<void> {
    this.#child.ref()
    this.#child.kill()
    await this.#exited
  }

  async #send(request: SessionRequest): Promise<Run> {
    this.#keepParentAlive(true)
    this.#child.send(request)
    const [run] = (await Promise.race([once(this.#child, 'message'), this.#exited.then(() => [])])) as [Run?]
    this.#keepParentAlive(false)
    if (run === undefined)
      throw new Error(
        `karst ${request.args.join(' ')} ended its process with ${this.#child.exitCode ?? this.#child.signalCode}`,
      )
    return run
  }

  /** An idle session ends with this process. */
  #keepParentAlive(isBusy: boolean): void {
    for (const handle of [this.#child, this.#child.channel]) handle?.[isBusy ? 'ref' : 'unref']()
  }
}
