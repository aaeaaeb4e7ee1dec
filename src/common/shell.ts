/** One word for a POSIX shell, quoted if it has to be. Use it for every variable part of a command that is printed for pasting. */
export const shellWord = (word: string): string =>
  /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`
