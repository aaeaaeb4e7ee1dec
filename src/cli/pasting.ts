/** Makes the commands that the CLI prints work when they are pasted into a shell. */
import { shellWord } from '../common/shell.js'

const connectionFlags = ['--cluster', '--pd', '--cluster-secret-file', '--ca-path', '--cert-path', '--key-path']

/** Adds the running command's connection flags to each cluster command that a message advises, so that it reaches the same cluster. */
export function withConnectionFlags(message: string, args: readonly string[] = process.argv): string {
  const words = args.flatMap(arg => /^(--[\w-]+)=(.*)$/s.exec(arg)?.slice(1) ?? arg)
  const given = connectionFlags.flatMap(flag =>
    words.includes(flag) ? [[flag, words[words.lastIndexOf(flag) + 1] ?? ''] as const] : [],
  )
  return message.replace(
    /(?<=`)karst (?:ctl|cluster|backup restore|backup abandon) [^`\n]+(?=`)|(?<=run: )karst ctl [^\n]+/g,
    command => {
      const flags = given.filter(([flag]) => !command.includes(`${flag} `) && !command.includes('recover-pd'))
      // Options have to come before a `--`.
      return command.replace(
        / -- |$/,
        end => flags.map(([flag, value]) => ` ${flag} ${shellWord(value)}`).join('') + end,
      )
    },
  )
}

/** Turns the explanation beside each example of a help text into a shell comment. */
export const commentExamples = (help: string): string =>
  help.replace(/^( +karst \S.*?) {2,}(?=[^\s#\\])/gm, example => `${example}# `)
