const express = require('express');
const greeting = require('@services/greeting');

const major = parseInt(require('express/package.json').version);
express().get('/', (request, response) => response.send(`${greeting} Express ${major}`)).listen(process.argv[2]);
