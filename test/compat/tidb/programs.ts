/** Outside programs that the checks run. */
import { spawn } from 'node:child_process'

/** `signal` kills the program. */
interface RunOptions {
  readonly cwd?: string
  readonly quiet?: boolean
  readonly signal?: AbortSignal | undefined
}

/** Runs a program to its end and shows its output. @returns that output @throws unless it exits with 0 */
export function runProgram(
  program: string,
  args: readonly string[],
  { cwd, quiet, signal: killer }: RunOptions = {},
): Promise<string> {
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, { cwd, stdio: ['ignore', 'pipe', 'pipe'] })
    killer?.addEventListener('abort', () => {
      child.kill('SIGKILL')
    })
    let output = ''
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding('utf8').on('data', (text: string) => {
        output += text
        if (!quiet) process.stdout.write(text)
      })
    }
    child.on('error', error => {
      reject(new Error(`${program} cannot be started; is it installed? (${error.message})`))
    })
    child.on('close', (code, signal) => {
      if (code === 0) resolve(output)
      else reject(new Error(`${program} ${args.join(' ')} failed (${signal ?? code}):\n${output.slice(-2_000)}`))
    })
  })
}
