import { existsSync } from 'node:fs'
import { Option, type Command } from 'commander'
import { nearest } from '../../common/did-you-mean.js'
import type { Field, Schema, Value } from '../../config/fields.js'
import { LiveConfig } from '../../config/live.js'
import {
  describeSchema,
  flagText,
  loadConfig,
  mistakeText,
  written,
  type ConfigInput,
  type ConfigMistake,
  type ConfigValues,
} from '../../config/load.js'
import { anyNameMistakes } from '../../config/any-name.js'
import { plaintextMistakes } from '../../config/plaintext.js'
import { tlsSettings } from '../../config/security-fields.js'
import { createFilesPrivately } from '../../runtime/files/private-files.js'
import { keyExposureAt } from '../../runtime/files/secret-mode.js'
import { TextFileError } from '../../runtime/files/text-file.js'
import { CommandError, exitCodes } from '../../runtime/process/command-error.js'
import { printJson, printLine, printNote } from '../output.js'

export interface NodeOptions {
  readonly config?: readonly string[]
  /** Not a flag; see `watchRepeats`. */
  readonly repeatedFlags?: readonly string[]
  readonly configCheck?: true
  readonly startCheck?: true
  readonly configInfo?: 'json'
  readonly set?: readonly string[]
  readonly failpoint?: readonly string[]
  readonly stopWithStdin?: true
  readonly inPlayground?: true
  readonly json?: true
}

const collect = (text: string, before: readonly string[] = []): readonly string[] => [...before, text]

/**
 * Adds a flag for each schema key that has one, and the options common to all servers. Unknown flags are reported later, with
 * the other configuration errors.
 */
export function addNodeOptions(command: Command, schema: Schema): Command {
  for (const field of schema.fields) {
    if (field.flag === undefined) continue
    const value = field.kind === 'boolean' ? `[${placeholder(field)}]` : `<${placeholder(field)}>`
    const option = new Option(`--${field.flag} ${value}`, `${field.doc} [${field.key}${defaultText(field)}]`)
    command.addOption(field.isRepeated ? option.argParser(collect) : watchRepeats(command, option))
  }
  for (const flag of Object.keys(schema.upstream.flags)) {
    if (schema.fields.some(field => field.flag === flag)) continue
    const isSwitch = schema.upstream.fixed[flag]?.accepted[0] === false
    command.addOption(
      watchRepeats(command, new Option(`${flagText(flag)} ${isSwitch ? '[value]' : '<value>'}`).hideHelp()),
    )
  }
  const addFile = (file: string): Command =>
    command.setOptionValue('config', collect(file, command.opts<NodeOptions>().config))
  return command
    .addOption(new Option('-C <file>').argParser(file => addFile(file) && file).hideHelp())
    .option('--config <file>', 'TOML configuration file; may be repeated. Later files and flags override it', collect)
    .option('--set <key=value>', 'set any configuration key; may be repeated', collect)
    .option('--config-check', 'validate the file and flags, report all errors, and exit')
    .option(
      '--start-check',
      'like --config-check, and also try the secret, the folders, the log file and the master key',
    )
    .addOption(
      new Option('--config-info <format>', 'print every key with its description and default').choices(['json']),
    )
    .option('--json', 'print one JSON line when the node is ready, or the error as JSON')
    .addOption(new Option('--failpoint <name=action>', 'for tests').argParser(collect).hideHelp())
    .addOption(new Option('--stop-with-stdin', 'stop when standard input closes').hideHelp())
    .addOption(new Option('--in-playground', 'let the parent process inject faults').hideHelp())
    .allowUnknownOption()
    .allowExcessArguments()
}

/** Records in `repeatedFlags` when a later value of the option replaces a different one. */
function watchRepeats(command: Command, option: Option): Option {
  return option.argParser((value, before: string | undefined) => {
    if (before !== undefined && before !== value)
      command.setOptionValue('repeatedFlags', collect(option.name(), command.opts<NodeOptions>().repeatedFlags))
    return value
  })
}

function placeholder(field: Field): string {
  switch (field.kind) {
    case 'address':
      return 'host:port'
    case 'addresses':
      return 'host:port,…'
    case 'urls':
      return 'url,…'
    case 'labels':
      return 'name=value,…'
    case 'choice':
      return (field.choices ?? []).join('|')
    case 'text':
      return 'text'
    case 'duration':
      return 'duration'
    case 'size':
      return 'size'
    case 'integer':
    case 'ratio':
      return 'number'
    case 'boolean':
      return 'true|false'
    case 'list':
      return field.isRepeated ? 'text' : 'text,…'
  }
}

function defaultText(field: Field): string {
  const text = shown(written(field, field.default))
  return text === '' ? '' : `, default ${text}`
}

function shown(value: Value): string {
  if (Array.isArray(value)) return value.join(',')
  if (typeof value === 'object')
    return Object.entries(value)
      .map(([name, one]) => `${name}=${one}`)
      .join(',')
  return String(value)
}

/**
 * Loads the configuration, and makes the files that this process creates private. Returns undefined if no node should start
 * (--config-check, --start-check, --config-info).
 * @param listens  false for a command that only works on a server's folder
 * @throws CommandError that lists all errors
 */
export async function readNodeOptions(
  command: Command,
  schema: Schema,
  listens = true,
): Promise<ConfigValues | undefined> {
  const options = command.opts<NodeOptions>()
  if (options.configInfo !== undefined) {
    printJson({ program: schema.program, keys: describeSchema(schema) })
    return undefined
  }
  const mistakes: ConfigMistake[] = [...unknownWords(command), ...badSets(options.set ?? [])]
  const loaded = loadConfig(schema, {
    files: await readConfigFiles(options.config ?? [], mistakes),
    repeatedFlags: [...new Set(options.repeatedFlags)],
    flags: flagsOf(command, schema),
    keys: setsOf(options.set ?? []),
    exists: existsSync,
    ownsProcess: true,
  })
  if (!loaded.ok) mistakes.push(...loaded.mistakes)
  else if (listens) mistakes.push(...plaintextMistakes(loaded.values), ...anyNameMistakes(loaded.values))
  if (mistakes.length > 0 || !loaded.ok) throw mistakesError(mistakes)
  if (options.configCheck === undefined && options.startCheck === undefined) {
    createFilesPrivately()
    return loaded.values
  }
  if (options.startCheck) mistakes.push(...(await (await import('./start-check.js')).startMistakes(loaded.values)))
  else mistakes.push(...exposedMasterKeys(loaded.values))
  if (mistakes.length > 0) throw mistakesError(mistakes)
  const warnings = [...loaded.values.warnings, ...(await checkTls(loaded.values))]
  if (options.json) printJson({ ok: true, mistakes: [], warnings, config: loaded.values.all() })
  else {
    for (const warning of warnings) printNote(`warning: ${warning}`)
    printLine(`${options.config?.join(', ') ?? 'flags'}: no errors`)
  }
  return undefined
}

const exposedMasterKeys = (values: ConfigValues): ConfigMistake[] =>
  ['master-key', 'previous-master-key'].flatMap(name => {
    const where = `security.encryption.${name}.path`
    const type = values.text(`security.encryption.${name}.type`)
    const exposure = type === 'file' ? keyExposureAt(values.text(where)) : undefined
    return exposure === undefined ? [] : { where, text: `${values.text(where)} ${exposure}` }
  })

/** @returns warnings @throws CommandError */
async function checkTls(values: ConfigValues): Promise<readonly string[]> {
  const tls = tlsSettings(values)
  if (tls === undefined) return []
  const { checkTlsFiles } = await import('../../security/node-certificate.js')
  const { dataFoldersOf } = await import('./start-check.js')
  const { mistake, warnings } = await checkTlsFiles(tls, () => dataFoldersOf(values))
  if (mistake !== undefined) throw mistakesError([{ where: 'security', text: mistake }])
  return warnings
}

/** Wraps the configuration so that SIGHUP can reload it. */
export function liveConfig(values: ConfigValues, command: Command, schema: Schema): LiveConfig {
  return new LiveConfig(values, async () => (await readNodeOptions(command, schema)) ?? values)
}

function mistakesError(mistakes: readonly ConfigMistake[]): CommandError {
  const count = mistakes.length === 1 ? '1 error' : `${mistakes.length} errors`
  const lines = mistakes.map(mistake => `  ${mistakeText(mistake)}`)
  return new CommandError('config', `${count} in the configuration:\n${lines.join('\n')}`, exitCodes.usage, {
    mistakes,
  })
}

async function readConfigFiles(
  paths: readonly string[],
  mistakes: ConfigMistake[],
): Promise<NonNullable<ConfigInput['files']>> {
  if (paths.length === 0) return []
  const { readTomlFile } = await import('../../config/toml.js')
  return paths.flatMap(path => {
    try {
      return [{ path, toml: readTomlFile(path) }]
    } catch (error) {
      const { message } = error as Error
      mistakes.push({
        where: '--config',
        text: `--config ${error instanceof TextFileError ? message : `${path}: ${message}`}`,
      })
      return []
    }
  })
}

/** The flag values by their command-line name. Commander stores `--data-dir` as `dataDir`. */
function flagsOf(command: Command, schema: Schema): Record<string, unknown> {
  const options = command.opts<Record<string, unknown>>()
  const flags: Record<string, unknown> = {}
  for (const flag of [...schema.fields.map(field => field.flag), ...Object.keys(schema.upstream.flags)]) {
    if (flag !== undefined)
      flags[flag] = options[flag.replace(/-([a-z])/g, (_all, letter: string) => letter.toUpperCase())]
  }
  return flags
}

const setPattern = /^([^=]+)=(.*)$/s
const badSets = (sets: readonly string[]): ConfigMistake[] =>
  sets
    .filter(text => !setPattern.test(text))
    .map(text => ({ where: '--set', text: `--set ${text}: key=value is expected` }))
const setsOf = (sets: readonly string[]): Record<string, string> =>
  Object.fromEntries(
    sets.flatMap(text => {
      const match = setPattern.exec(text)
      return match === null ? [] : [[match[1] ?? '', match[2] ?? ''] as const]
    }),
  )

/** Reports the unknown flags and arguments, which commander leaves in `args`. */
function unknownWords(command: Command): ConfigMistake[] {
  const known = command.options.flatMap(option =>
    option.hidden && option.description !== '' ? [] : (option.long ?? []),
  )
  const mistakes: ConfigMistake[] = []
  let isValue = false
  for (const word of command.args) {
    if (word.startsWith('-') && word !== '-') {
      const name = word.replace(/=.*$/, '')
      const meant = nearest(name, known)
      mistakes.push({
        where: name,
        text: `${name} is not a flag of this command${meant === undefined ? '' : `; did you mean ${meant}?`}`,
      })
      isValue = !word.includes('=')
    } else {
      // The word after an unknown flag is probably its value, so it is not a second error.
      if (!isValue) mistakes.push({ where: word, text: `"${word}" is not expected here` })
      isValue = false
    }
  }
  return mistakes
}
