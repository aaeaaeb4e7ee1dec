import tseslint from 'typescript-eslint'
import { exempt } from './scripts/lint/exempt.mjs'

/** The rules that need no type information. */
const plainRules = {
  'no-empty': ['error', { allowEmptyCatch: false }],
  'no-var': 'error',
  'prefer-const': 'error',
  eqeqeq: 'error',
  'no-debugger': 'error',
  '@typescript-eslint/no-unused-vars': ['error', { argsIgnorePattern: '^_', varsIgnorePattern: '^_', caughtErrorsIgnorePattern: '^_' }],
}

const isSentence = (/** @type {string} */ path) => `:matches([${path}.name=/^(message|reason)$/], [${path}.property.name=/^(message|reason)$/])`
const sentenceMatches = [
  `CallExpression[callee.property.name=/^(includes|startsWith|endsWith|match)$/][arguments.0.type=/Literal$/]${isSentence('callee.object')}`,
  `CallExpression[callee.property.name=/^(test|exec)$/]${isSentence('arguments.0')}`,
].map(selector => ({ selector, message: 'Decide on a code or a field. Only src/common/old-messages.ts parses the messages of karst.' }))

/** Assertions whose second argument is a pattern. */
const matchers = 'CallExpression[callee.property.name=/^(match|matchStrict|has|hasStrict|resolveMatch|rejects|throws)$/]'
const emptyList = 'ArrayExpression[elements.length=0]'
const pattern = `${matchers} > :matches(ObjectExpression, ArrayExpression):nth-child(2)`
const emptyListInPattern = {
  selector: `${pattern}[elements.length=0], ${pattern} > ${emptyList}, ${pattern} :matches(Property, ArrayExpression) > ${emptyList}`,
  message: 'In tap, [] in a pattern matches any list. Write { length: 0 }, or use t.strictSame.',
}

export default tseslint.config(
  { ignores: ['dist/**', 'build/**', 'node_modules/**', 'entry/built/**', 'entry/generated/**', ...exempt] },
  {
    files: ['{scripts,entry,bin,examples,packaging}/**/*.{js,mjs,cjs,mts}', '*.mjs'],
    plugins: { '@typescript-eslint': tseslint.plugin },
    languageOptions: { parser: tseslint.parser },
    linterOptions: { reportUnusedDisableDirectives: 'error' },
    rules: plainRules,
  },
  {
    files: ['src/**/*.{ts,tsx}', 'test/**/*.ts', 'bench/**/*.ts'],
    ignores: ['src/wire/generated/**'],
    plugins: { '@typescript-eslint': tseslint.plugin },
    languageOptions: { parser: tseslint.parser, parserOptions: { project: './tsconfig.json' } },
    linterOptions: { reportUnusedDisableDirectives: 'error' },
    rules: {
      ...plainRules,
      '@typescript-eslint/no-explicit-any': 'error',
      // `KarstClient.close` never rejects, and only a process that is about to exit needs to wait for it.
      '@typescript-eslint/no-floating-promises': ['error', { allowForKnownSafePromises: [{ from: 'file', name: 'Closing' }] }],
      '@typescript-eslint/no-misused-promises': ['error', { checksVoidReturn: false }],
      '@typescript-eslint/switch-exhaustiveness-check': ['error', { considerDefaultExhaustiveForUnions: true }],
      '@typescript-eslint/consistent-type-imports': 'error',
    },
  },
  {
    files: ['src/**/*.ts'],
    ignores: [
      'src/common/old-messages.ts',
      // The simulator checks messages, and reads kvproto errors that have only a text.
      'src/sim/**',
      // These read the messages of libraries and of the addon.
      'src/**/{s3-client,placement-input,regexp,folder-errors,tls-errors}.ts',
    ],
    rules: { 'no-restricted-syntax': ['error', ...sentenceMatches] },
  },
  {
    // The page runs in a browser, and has its types.
    files: ['src/dashboard/page/*.tsx'],
    languageOptions: { parserOptions: { project: './src/dashboard/page/tsconfig.json' } },
  },
  {
    // Written by a program. It is named here so that a list of changed files may have it.
    files: ['src/wire/generated/**/*.ts'],
    languageOptions: { parser: tseslint.parser },
    linterOptions: { reportUnusedDisableDirectives: 'off' },
  },
  {
    files: ['test/**/*.ts'],
    rules: {
      // tap waits for its own subtests; a top-level t.test(...) needs no await.
      '@typescript-eslint/no-floating-promises': 'off',
      'no-restricted-syntax': ['error', emptyListInPattern],
    },
  },
)
