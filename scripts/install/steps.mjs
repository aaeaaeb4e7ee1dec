// @ts-check
// Running set-up steps: child processes, progress on standard error, and the exit status.
import { spawn } from 'node:child_process'
import { SetupError } from './setup-error.mjs'

const tickMs = 5_000
/** npm settings that say where packages come from. A nested npm inherits only these, and never `--global` or `--prefix`. */
const inheritedSetting = /^npm_config_(registry|cache|userconfig|cafile|proxy|https_proxy|noproxy|offline|prefer_offline)$/i

/** @param {string} text */
export const say = text => { process.stderr.write(`karst: ${text}\n`) }

/**
 * Announces a step, reports the elapsed time while it runs, and reports its end.
 * @template T
 * @param {string} title
 * @param {() => Promise<T>} work
 * @returns {Promise<T>}
 */
export async function withProgress(title, work) {
  const startedMs = performance.now()
  const seconds = () => Math.round((performance.now() - startedMs) / 1_000)
  say(`${title} ...`)
  const ticker = setInterval(() => { say(`${title} ... ${seconds()} s`) }, tickMs)
  try {
    const result = await work()
    say(`${title}: done in ${seconds()} s`)
    return result
  } finally {
    clearInterval(ticker)
  }
}

/**
 * Runs a command. Its output is shown only if it fails.
 * @param {string} what  names the step in the error message
 * @param {string} command
 * @param {readonly string[]} args
 * @param {string} cwd
 * @param {(text: string) => void} [onOutput]
 * @returns {Promise<string>} its standard output and standard error
 */
export function run(what, command, args, cwd, onOutput = () => {}) {
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^npm_/i.test(name) || inheritedSetting.test(name)))
  return new Promise((resolve, reject) => {
    const child = spawn(command, args, { cwd, env, stdio: ['ignore', 'pipe', 'pipe'] })
    const stop = () => { child.kill() }
    process.on('exit', stop)
    let output = ''
    for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', text => { output += text }).on('data', onOutput)
    /** @param {string} reason */
    const fail = reason => { reject(new SetupError(`${what} failed: ${command} ${args.join(' ')} (${reason})\n${output}`.trimEnd())) }
    child.on('error', error => { fail(error.message) })
    child.on('close', (code, signal) => {
      process.off('exit', stop)
      if (code === 0) resolve(output)
      else fail(signal ?? `exit ${code}`)
    })
  })
}

/**
 * Runs the body of a set-up script. Signals become a normal exit, so that exit handlers remove locks and temporary folders.
 * @param {() => Promise<void>} body
 * @param {(message: string) => void} [report]  receives the message of a SetupError
 */
export async function runScript(body, report = say) {
  process.on('SIGINT', () => process.exit(130))
  process.on('SIGTERM', () => process.exit(143))
  try {
    await body()
  } catch (error) {
    if (!(error instanceof SetupError)) throw error
    report(error.message)
    process.exitCode = 1
  }
}
