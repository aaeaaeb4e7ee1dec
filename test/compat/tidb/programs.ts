/** Outside programs that the checks run. */
import { spawn } from 'node:child_process'

/** Runs a program to its end and shows its output. @returns that output @throws unless it exits with 0 */
export function runProgram(program: string, args: readonly string[], { cwd, quiet }: { cwd?: string; quiet?: boolean } = {}): Promise<string> {
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, { cwd, stdio: ['ignore', 'pipe', 'pipe'] })
    let output = ''
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding('utf8').on('data', (text: string) => {
        output += text
        if (!quiet) process.stdout.write(text)
      })
    }
    child.on('error', error => { reject(new Error(`${program} cannot be started; is it installed? (${error.message})`)) })
    child.on('close', (code, signal) => {
      if (code === 0) resolve(output)
      else reject(new Error(`${program} ${args.join(' ')} failed (${signal ?? code}):\n${output.slice(-2_000)}`))
    })
  })
}
